// SPDX-License-Identifier: MPL-2.0

package verifierhttp_test

import (
	"encoding/base64"
	"errors"
	"net/http"
	"strings"
	"testing"

	"github.com/vault-apikeys/vault-plugin-secrets-apikeys/sdk/verifier/verifierhttp"
)

func TestFindTheOneKey(t *testing.T) {
	t.Parallel()
	every := verifierhttp.Places{Bearer: true, Fields: []string{"X-Api-Key", "X-Token"}, Query: "api_key"}
	long := strings.Repeat("k", 10_000)
	for _, c := range []struct {
		name   string
		places verifierhttp.Places
		header http.Header
		query  string
		want   string
		err    error
	}{
		{name: "bearer", header: http.Header{"Authorization": {"Bearer abc"}}, want: "abc"},
		{name: "the scheme in any case", header: http.Header{"Authorization": {"bEaReR abc"}}, want: "abc"},
		{name: "several spaces", header: http.Header{"Authorization": {"Bearer   abc"}}, want: "abc"},
		{name: "field", header: http.Header{"X-Api-Key": {"abc"}}, want: "abc"},
		{name: "another field", header: http.Header{"X-Token": {"abc"}}, want: "abc"},
		{name: "query", query: "a=1&api_key=a%62c", want: "abc"},
		{name: "an escaped name", query: "api%5Fkey=abc", want: "abc"},
		{name: "long", header: http.Header{"X-Api-Key": {long}}, want: long},
		{name: "binary", header: http.Header{"X-Api-Key": {"a\x80\xff"}}, want: "a\x80\xff"},
		{name: "look-alike of a scheme", header: http.Header{"Authorization": {"Вearer abc"}}, err: verifierhttp.ErrNoKey},
		{name: "basic is somebody else's", header: http.Header{"Authorization": {"Basic abc"}, "X-Api-Key": {"key"}}, want: "key"},
		{name: "a scheme that begins alike", header: http.Header{"Authorization": {"BearerX abc"}}, err: verifierhttp.ErrNoKey},

		{name: "nothing", err: verifierhttp.ErrNoKey},
		{name: "an empty field", header: http.Header{"X-Api-Key": {""}}, err: verifierhttp.ErrNoKey},
		{name: "bearer without a token", header: http.Header{"Authorization": {"Bearer"}}, err: verifierhttp.ErrNoKey},
		{name: "bearer and a space", header: http.Header{"Authorization": {"Bearer "}}, err: verifierhttp.ErrNoKey},
		{name: "an empty parameter", query: "api_key=", err: verifierhttp.ErrNoKey},
		{name: "a tab", header: http.Header{"Authorization": {"Bearer\tabc"}}, err: verifierhttp.ErrNoBearer},
		{name: "a space and a tab", header: http.Header{"Authorization": {"Bearer \tabc"}}, err: verifierhttp.ErrNoBearer},
		{name: "two tokens", header: http.Header{"Authorization": {"Bearer abc def"}}, err: verifierhttp.ErrNoBearer},

		{name: "authorization twice", header: http.Header{"Authorization": {"Bearer abc", "Bearer abc"}}, err: verifierhttp.ErrSeveralKeys},
		{name: "authorization twice, once basic", header: http.Header{"Authorization": {"Basic abc", "Bearer abc"}}, err: verifierhttp.ErrSeveralKeys},
		{name: "a field twice", header: http.Header{"X-Api-Key": {"abc", "abc"}}, err: verifierhttp.ErrSeveralKeys},
		{name: "a field twice, joined by a proxy", header: http.Header{"X-Api-Key": {"abc, abc"}}, err: verifierhttp.ErrSeveralKeys},
		{name: "authorization twice, joined by a proxy", header: http.Header{"Authorization": {"Bearer abc, Bearer abc"}}, err: verifierhttp.ErrSeveralKeys},
		{name: "a comma in an imported key", header: http.Header{"X-Api-Key": {"abc,def"}}, want: "abc,def"},
		{name: "a field twice, once empty", header: http.Header{"X-Api-Key": {"", "abc"}}, err: verifierhttp.ErrSeveralKeys},
		{name: "bearer and a field", header: http.Header{"Authorization": {"Bearer abc"}, "X-Api-Key": {"abc"}}, err: verifierhttp.ErrSeveralKeys},
		{name: "two fields", header: http.Header{"X-Token": {"abc"}, "X-Api-Key": {"abc"}}, err: verifierhttp.ErrSeveralKeys},
		{name: "a user's token beside a field", header: http.Header{"X-Api-Key": {"abc"}, "Authorization": {"Bearer eyJh.eyJz.c2ln"}}, want: "abc"},
		{name: "a user's token beside the query", header: http.Header{"Authorization": {"Bearer eyJh..a.b.c"}}, query: "api_key=abc", want: "abc"},
		{name: "an imported key that is a JWT", header: http.Header{"Authorization": {"Bearer eyJh.eyJz.c2ln"}}, want: "eyJh.eyJz.c2ln"},
		{name: "a field and the query", header: http.Header{"X-Api-Key": {"abc"}}, query: "api_key=abc", err: verifierhttp.ErrSeveralKeys},
		{name: "the query twice", query: "api_key=abc&api_key=def", err: verifierhttp.ErrSeveralKeys},
		{name: "a query that readers disagree on", query: "a=1;api_key=abc", err: verifierhttp.ErrQuery},

		{name: "the URL is not looked at", places: verifierhttp.DefaultPlaces(), query: "api_key=abc", err: verifierhttp.ErrNoKey},
		{name: "nor refused", places: verifierhttp.DefaultPlaces(), header: http.Header{"X-Api-Key": {"abc"}}, query: "api_key=abc", want: "abc"},
		{name: "without bearer", places: verifierhttp.Places{Fields: []string{"X-Api-Key"}}, header: http.Header{"Authorization": {"Bearer abc"}}, err: verifierhttp.ErrNoKey},
	} {
		places := c.places
		if len(places.Fields) == 0 {
			places = every
		}
		got, err := places.Find(c.header, c.query)
		if got != c.want || !errors.Is(err, c.err) {
			t.Errorf("%s: got %.20q, %v; want %.20q, %v", c.name, got, err, c.want, c.err)
		}
	}
}

func basic(credentials string) http.Header {
	return http.Header{"Authorization": {"Basic " + base64.StdEncoding.EncodeToString([]byte(credentials))}}
}

func TestFindInOtherSchemes(t *testing.T) {
	t.Parallel()
	const key = "tm_live_0aB3dE6gH9jK_goodgood"
	places, err := verifierhttp.PlacesOf(nil, []string{"bearer", "Token", "apikey", "basic", "NONE"}, "")
	if err != nil {
		t.Fatal(err)
	}
	is := func(value string) http.Header { return http.Header{"Authorization": {value}} }
	with := func(h http.Header, apiKey string) http.Header { h.Set("X-Api-Key", apiKey); return h }
	for name, c := range map[string]struct {
		header http.Header
		want   string
		err    error
	}{
		"bearer":               {is("Bearer " + key), key, nil},
		"token":                {is("Token " + key), key, nil},
		"token, as a field":    {is(`token token="` + key + `"`), key, nil},
		"token, without marks": {is("Token token=" + key), key, nil},
		"another":              {is("ApiKey  " + key), key, nil},
		"the key alone":        {is(key), key, nil},
		"basic":                {basic(key + ":"), key, nil},
		"basic, with x":        {basic(key + ":x"), key, nil},
		"in a field":           {http.Header{"X-Api-Key": {key}}, key, nil},

		"nothing behind token":         {is("Token"), "", verifierhttp.ErrNoKey},
		"an empty token":               {is(`Token token=""`), "", verifierhttp.ErrNoKey},
		"nothing behind basic":         {is("Basic "), "", verifierhttp.ErrNoKey},
		"empty user and password":      {basic(":"), "", verifierhttp.ErrNoKey},
		"a scheme that is not named":   {is("Digest " + key), "", verifierhttp.ErrNoKey},
		"a blank inside":               {is("Token " + key + " x"), "", verifierhttp.ErrCredentials},
		"a tab":                        {is("Token\t" + key), "", verifierhttp.ErrCredentials},
		"basic, not encoded":           {is("Basic " + key), "", verifierhttp.ErrCredentials},
		"basic, without a colon":       {basic(key), "", verifierhttp.ErrCredentials},
		"basic, the key as password":   {basic(":" + key), "", verifierhttp.ErrCredentials},
		"basic, two keys":              {basic(key + ":" + key + "2"), "", verifierhttp.ErrSeveralKeys},
		"basic and a field":            {with(basic(key+":"), key+"2"), "", verifierhttp.ErrSeveralKeys},
		"the key alone and in a field": {with(is(key), key), "", verifierhttp.ErrSeveralKeys},
	} {
		if got, err := places.Find(c.header, ""); got != c.want || !errors.Is(err, c.err) {
			t.Errorf("%s: got %q, %v; want %q, %v", name, got, err, c.want, c.err)
		}
	}
	only, err := verifierhttp.PlacesOf(nil, []string{"Token"}, "")
	if err != nil {
		t.Fatal(err)
	}
	if got, err := only.Find(is("Bearer "+key), ""); !errors.Is(err, verifierhttp.ErrNoKey) {
		t.Errorf("bearer, where only Token is named: %q, %v", got, err)
	}
}

func TestNewPlaces(t *testing.T) {
	t.Parallel()
	p, err := verifierhttp.NewPlaces(verifierhttp.Places{Fields: []string{"x-api-key", "authorization"}})
	if err != nil || !p.Bearer || len(p.Fields) != 1 || p.Fields[0] != "X-Api-Key" {
		t.Errorf("got %+v, %v", p, err)
	}
	for _, bad := range []verifierhttp.Places{{}, {Fields: []string{""}}, {Fields: []string{"X Key"}}, {Fields: []string{"X-Key:"}}, {Fields: []string{"X_Key"}}} {
		if p, err := verifierhttp.NewPlaces(bad); err == nil {
			t.Errorf("%+v became %+v", bad, p)
		}
	}
}

func TestFindAllocatesNothing(t *testing.T) {
	places := verifierhttp.DefaultPlaces()
	header := http.Header{"Authorization": {"Bearer abc"}, "Accept": {"*/*"}}
	if n := testing.AllocsPerRun(100, func() { _, _ = places.Find(header, "a=1") }); n > 0 {
		t.Errorf("%v allocations", n)
	}
}
