package savedtext

import (
	"bufio"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"

	"golang.org/x/text/encoding/unicode"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func utf16(t *testing.T, order unicode.Endianness, mark unicode.BOMPolicy, text string) string {
	t.Helper()
	encoded, err := unicode.UTF16(order, mark).NewEncoder().String(text)
	testsupport.Must(t, err)
	return encoded
}

func TestReadNormalizesEncodingsAndLineEndings(t *testing.T) {
	const want = "name: Zoë\nkey: 値 🐇\n"
	windows := strings.ReplaceAll(want, "\n", "\r\n")
	for name, saved := range map[string]string{
		"UTF-8":                            want,
		"with a BOM":                       "\ufeff" + want,
		"with Windows line endings":        windows,
		"with a BOM and CRLF":              "\ufeff" + windows,
		"with classic Mac OS line endings": strings.ReplaceAll(want, "\n", "\r"),
		"two concatenated files with BOMs": "\ufeffname: Zoë\r\n\ufeffkey: 値 🐇\r\n",
		"UTF-16":                           utf16(t, unicode.LittleEndian, unicode.UseBOM, windows),
		"big-endian UTF-16":                utf16(t, unicode.BigEndian, unicode.UseBOM, want),
		"UTF-16 without a BOM":             utf16(t, unicode.LittleEndian, unicode.IgnoreBOM, windows),
		"big-endian UTF-16 without a BOM":  utf16(t, unicode.BigEndian, unicode.IgnoreBOM, want),
	} {
		for _, r := range []io.Reader{strings.NewReader(saved), iotest.OneByteReader(strings.NewReader(saved))} {
			text, err := Read(r, int64(len(saved)))
			if err != nil || string(text) != want || Check(text) != nil {
				t.Errorf("%s: Read returned %q, %v, and Check returned %v; want %q and no errors", name, text, err, Check(text), want)
			}
		}
	}
}

func TestReadKeepsInvalidUTF8AndCheckReportsIt(t *testing.T) {
	for saved, line := range map[string]string{
		"a\nZo\xeb\n":       "line 2 ", // Windows-1252
		"\x30\x82\x01\n":    "line 1 ", // a DER certificate
		"\n\n\x00":          "line 3 ",
		"\xff":              "line 1 ",
		"a\x00b\n":          "line 1 ",
		"\xef\xbb":          "line 1 ",
		"\x00a\n":           "line 1 ",
		"\xef\xbb\xbfa\xff": "line 1 ",
	} {
		text, err := Read(strings.NewReader(saved), 100)
		if err != nil || string(text) != strings.TrimPrefix(saved, "\ufeff") {
			t.Errorf("Read(%q) = %q, %v; want the same bytes without a byte-order mark", saved, text, err)
		}
		if err = Check(text); !errors.Is(err, errNotUTF8) || !strings.HasPrefix(err.Error(), line) {
			t.Errorf("%q: Check returned %v, want ErrNotUTF8 with %q", saved, err, line)
		}
	}
}

func TestAFileIsReadUpToItsLimit(t *testing.T) {
	path := filepath.Join(t.TempDir(), "text")
	testsupport.Must(t, os.WriteFile(path, []byte("\ufeffabc"), 0o600))
	if text, err := ReadFile(path, 3); err != nil || string(text) != "abc" {
		t.Errorf("ReadFile returned %q, %v; want abc", text, err)
	}
	if _, err := ReadFile(path, 2); !errors.Is(err, ErrTooLarge) || !strings.Contains(err.Error(), path) {
		t.Errorf("ReadFile returned %v, want ErrTooLarge with the path", err)
	}
	_, err := ReadFile(path+"s", 2)
	testsupport.ExpectError(t, "ReadFile", err, os.ErrNotExist)
}

func TestReaderDoesNotWaitForTheNextLine(t *testing.T) {
	for name, lines := range map[string][]string{
		"UTF-8":      {"\n", "a\n", "b\n"},
		"with a BOM": {"\ufeff\n", "a\n", "b\n"},
		"UTF-16":     {utf16(t, unicode.LittleEndian, unicode.UseBOM, "\n"), "a\x00\n\x00", "b\x00\n\x00"},
	} {
		from, to := io.Pipe()
		read := bufio.NewReader(NewReader(from))
		for i, line := range lines {
			written := make(chan error, 1)
			go func() {
				_, err := io.WriteString(to, line)
				written <- err
			}()
			if text, err := read.ReadString('\n'); err != nil || text != []string{"\n", "a\n", "b\n"}[i] {
				t.Errorf("%s: read %q, %v; want the line that was just written", name, text, err)
			}
			testsupport.Must(t, <-written)
		}
	}
}
