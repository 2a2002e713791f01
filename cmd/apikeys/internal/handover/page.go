// SPDX-License-Identifier: MPL-2.0

package handover

import (
	"bytes"
	_ "embed" // for the page
	"errors"
	"html/template"
	"net/mail"
	"net/url"
	"strings"
	"unicode"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/verifier/verifierhttp"
)

//go:embed page.html
var pageText string

var pageTemplate = template.Must(template.New("page").Parse(pageText))

// ParseClientURL parses the address at which customers get the client.
func ParseClientURL(text string) (*url.URL, error) {
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "https" && u.Scheme != "http" || u.Hostname() == "" || u.User != nil {
		return nil, errors.New("must be an https or http URL without credentials, such as https://example.com/vault_apikeys-0.2.0-py3-none-any.whl")
	}
	return u, nil
}

// withinQuotes escapes what has a meaning within double quotes. Unlike single ones, all shells
// know these, also those of Windows.
var withinQuotes = strings.NewReplacer(`"`, "%22", "$", "%24", "`", "%60", `\`, "%5C", "!", "%21")

// ParseExampleURL parses the address of the request that the page shows next to a key.
func ParseExampleURL(text string) (*url.URL, error) {
	u, err := url.Parse(text)
	if err != nil || u.Hostname() == "" || u.User != nil || strings.ContainsAny(text, "# ") ||
		strings.ContainsFunc(text, func(r rune) bool { return r > unicode.MaxASCII }) {
		return nil, errors.New("must be a URL of your API in ASCII, without credentials, spaces or #, such as https://api.example.com/v1/status")
	}
	if u.Scheme != "https" && (u.Scheme != "http" || !IsLocal(u)) {
		return nil, errors.New("must begin with https://, since the key goes over it")
	}
	return u, nil
}

// pageData is what the page shows of its Config.
type pageData struct {
	Provider, Contact, ContactURL string
	// Address is that of the client, and Installer the program that installs it, if that is known.
	Address, Installer string
	// Example is the URL of a request. Its key is in Header, after Scheme, or else in Parameter.
	Example, Header, Scheme, Parameter string
}

// page returns the page. It is made for each request, because a reload can change c.Places.
func (c *Config) page() []byte {
	data := pageData{Provider: c.Provider, Contact: c.Contact}
	if address, err := mail.ParseAddress(c.Contact); err == nil {
		data.ContactURL = "mailto:" + address.Address
	} else if strings.HasPrefix(c.Contact, "https://") && !strings.Contains(c.Contact, " ") {
		data.ContactURL = c.Contact
	}
	if c.Client != nil {
		data.Address = withinQuotes.Replace(c.Client.String())
		switch {
		case strings.HasSuffix(c.Client.Path, ".whl"):
			data.Installer = "pip"
		case strings.HasSuffix(c.Client.Path, ".tgz"):
			data.Installer = "npm"
		}
	}
	if c.Example != nil {
		data.Example = c.Example.String()
		data.place(c.Places())
	}
	var page bytes.Buffer
	if err := pageTemplate.Execute(&page, data); err != nil {
		panic(err) // neither the template nor the form of its data changes
	}
	return page.Bytes()
}

// place chooses where the example has its key: the most usual of the places that the gateway reads.
func (d *pageData) place(p verifierhttp.Places) {
	switch {
	case p.Bearer:
		d.Header, d.Scheme = "Authorization", "Bearer"
	case len(p.Schemes) > 0 && p.Schemes[0] == verifierhttp.SchemeNone:
		d.Header = "Authorization"
	case len(p.Schemes) > 0:
		d.Header, d.Scheme = "Authorization", p.Schemes[0]
	case len(p.Fields) > 0:
		d.Header = p.Fields[0]
	default:
		d.Parameter = p.Query
	}
}
