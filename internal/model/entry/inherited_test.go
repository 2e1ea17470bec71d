package entry

import "testing"

func TestTheMarkOfAnInheritedMessageIsHidden(t *testing.T) {
	const encoded = "\x01x\x01k\x09\x00\x07\x00\x01\x02\x01a\x00\x00body"
	c, err := ParseContent([]byte(encoded))
	if err != nil || !c.IsInherited || string(c.BCC) != "\x01a" || string(c.Properties) != "\x00\x00" {
		t.Fatalf("the content is %+v (%v), want an inherited one with a BCC key and empty properties", c, err)
	}
	if got := Visible(c.Field()); string(got) != "\x00\x00" {
		t.Errorf("a client sees the properties %q, want empty ones", got)
	}
	if got := c.Append(nil); string(got) != encoded {
		t.Errorf("the content is encoded as %q, want %q", got, encoded)
	}
}
