package httpserver

import (
	"strings"
	"testing"
)

func TestATruncatedTextIsStillShownAsText(t *testing.T) {
	for _, text := range []string{"plain", "äöüäöü", "消息队列消息", "😀a😀😀"} {
		for n := range len(text) + 1 {
			want := strings.ToValidUTF8(text[:n], "")
			if got, encoding := payloadView([]byte(text[:n]), len(text)); got != want || encoding != "string" {
				t.Errorf("the first %d bytes of %q are shown with encoding %s as %q, want encoding string and %q", n, text, encoding, got, want)
			}
		}
	}
	for body, size := range map[string]int{"\xffabcde": 100, "ab\xff": 100, "\x80": 100, "ab\xe6": 3} {
		if got, encoding := payloadView([]byte(body), size); encoding != "base64" {
			t.Errorf("the prefix %q of a body of %d bytes is shown with encoding %s as %q, want base64", body, size, encoding, got)
		}
	}
}
