package entry

import (
	"errors"
	"slices"
	"testing"
)

func TestBCCKeysAreParsedApartFromTheProperties(t *testing.T) {
	for encoded, want := range map[string][]string{
		"\x01x\x01k\x02\x00\x00body":                        nil,
		"\x01x\x01k\x06\x00\x01\x01\x00\x00\x00body":        {""},
		"\x01x\x01k\x0a\x00\x01\x05\x01a\x02bc\x00\x00body": {"a", "bc"},
	} {
		c, err := ParseContent([]byte(encoded))
		if err != nil || string(c.Properties) != "\x00\x00" || !slices.Equal(c.BCC.Strings(), want) {
			t.Errorf("%q is parsed as %+v (%v), want empty properties and the keys %q", encoded, c, err, want)
		}
		c.BCC = EncodeKeys(want)
		if string(c.Append(nil)) != encoded {
			t.Errorf("the content is encoded as %q, want %q", c.Append(nil), encoded)
		}
	}
	if _, err := ParseContent([]byte("\x00\x00\x04\x00\x01\x09a")); !errors.Is(err, ErrContent) {
		t.Errorf("with truncated keys ParseContent returned %v, want ErrContent", err)
	}
}
