package admin

import (
	"strings"
	"testing"
)

func TestATruncatedTextIsStillShownAsText(t *testing.T) {
	for _, text := range []string{"plain", "äöüäöü", "消息队列消息", "😀a😀😀"} {
		for n := range len(text) + 1 {
			want := strings.ToValidUTF8(text[:n], "")
			if got, encoding := payloadView([]byte(text[:n]), len(text)); got != want || encoding != "string" {
				t.Errorf("%d bytes of %q are shown as %s %q, want string %q", n, text, encoding, got, want)
			}
		}
	}
	for body, size := range map[string]int{"\xffabcde": 100, "ab\xff": 100, "\x80": 100, "ab\xe6": 3} {
		if got, encoding := payloadView([]byte(body), size); encoding != "base64" {
			t.Errorf("the prefix %q of a body of %d bytes is shown as %s %q, want base64", body, size, encoding, got)
		}
	}
}
