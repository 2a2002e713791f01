// SPDX-License-Identifier: MPL-2.0

package imports

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"regexp"
	"slices"
	"unicode/utf8"

	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/runes"
	"golang.org/x/text/transform"
)

// decoded returns the file as UTF-8 without a byte-order mark. Spreadsheets save UTF-8,
// UTF-16, or another encoding, which the options can name. If they do not, bytes that are
// not UTF-8 are read as Windows-1252, and f.Guessed is set.
func (f *File) decoded() io.Reader {
	buffered := bufio.NewReader(f.in)
	head, _ := buffered.Peek(64)
	var text transform.Transformer = mixed{guessed: &f.Guessed}
	switch {
	case bytes.HasPrefix(head, []byte("\xEF\xBB\xBF")):
		_, _ = buffered.Discard(3)
	case zeros(head, 1):
		text = unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM).NewDecoder()
	case zeros(head, 0):
		text = unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM).NewDecoder()
	case f.o.Encoding != nil:
		text = f.o.Encoding.NewDecoder()
	}
	return transform.NewReader(buffered, unicode.BOMOverride(text))
}

// noText has the beginnings of files that are not text, and says what to do with such a
// file.
var noText = map[string]string{
	"PK\x03\x04":       "the file is a workbook: save it as CSV in the spreadsheet, and import that",
	"\xD0\xCF\x11\xE0": "the file is a workbook: save it as CSV in the spreadsheet, and import that",
	"%PDF":             "the file is a PDF: import the table that it was made of",
	"\x1F\x8B":         "the file is compressed: unpack it, and import what is in it",
}

// zipName is the offset of the name of the first file in a zip archive. workbookPart matches the names with which a workbook begins.
const zipName = 30

var workbookPart = regexp.MustCompile(`^(\[Content_Types]|_rels/|docProps/|xl/|mimetype|Index/|Data/)`)

// look reports whether a file begins with a byte-order mark. It returns an error if the
// file is not text.
func look(in io.ReadSeeker) (marked bool, err error) {
	if _, err := in.Seek(0, io.SeekStart); err != nil {
		return false, err
	}
	head, err := bufio.NewReader(in).Peek(128)
	if err != nil && !errors.Is(err, io.EOF) {
		return false, err
	}
	if bytes.HasPrefix(head, []byte("PK\x03\x04")) && len(head) > zipName && !workbookPart.Match(head[zipName:]) {
		return false, errors.New("the file is a zip archive: unpack it, and import what is in it")
	}
	for begin, fault := range noText {
		if bytes.HasPrefix(head, []byte(begin)) {
			return false, errors.New(fault)
		}
	}
	return slices.ContainsFunc([]string{"\xFF\xFE", "\xFE\xFF", "\xEF\xBB\xBF"}, func(mark string) bool { return bytes.HasPrefix(head, []byte(mark)) }), nil
}

// zeros reports whether nearly every second byte is zero, as in UTF-16.
func zeros(head []byte, from int) bool {
	n := 0
	for i := from; i < len(head); i += 2 {
		if head[i] == 0 {
			n++
		}
	}
	return len(head) >= 8 && n*2 >= len(head)/2
}

// macLines replaces carriage returns, with which Excel for Mac can end lines, by line
// feeds.
var macLines = runes.Map(func(r rune) rune {
	if r == '\r' {
		return '\n'
	}
	return r
})

// mixed keeps UTF-8 unchanged and converts all other bytes from Windows-1252.
type mixed struct {
	transform.NopResetter
	// guessed is set if there were such bytes.
	guessed *bool
}

// Transform implements transform.Transformer.
func (m mixed) Transform(dst, src []byte, atEOF bool) (nDst, nSrc int, err error) {
	for nSrc < len(src) {
		r, size := utf8.DecodeRune(src[nSrc:])
		if r == utf8.RuneError && size == 1 {
			if !atEOF && !utf8.FullRune(src[nSrc:]) {
				return nDst, nSrc, transform.ErrShortSrc
			}
			r, *m.guessed = charmap.Windows1252.DecodeByte(src[nSrc]), true
		}
		if nDst+utf8.RuneLen(r) > len(dst) {
			return nDst, nSrc, transform.ErrShortDst
		}
		nDst += utf8.EncodeRune(dst[nDst:], r)
		nSrc += size
	}
	return nDst, nSrc, nil
}
