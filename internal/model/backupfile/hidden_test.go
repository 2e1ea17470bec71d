package backupfile

import (
	"bytes"
	"errors"
	"io"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestHiddenPartsAreKeptInSectionsThatOlderReleasesSkip(t *testing.T) {
	var out bytes.Buffer
	w, err := NewWriter(&out, Head{}, withQueues(t, 1))
	testsupport.Must(t, err)
	var contents [][]byte
	keys, sent := entry.EncodeKeys([]string{"secret", ""}), []byte("secret too")
	for _, section := range [][]entry.Content{{{}, {BCC: keys}, {}}, {{}}, {{Sections: sent}, {}}, {{BCC: keys}, {BCC: keys, Sections: sent}}} {
		var encoded []byte
		for _, c := range section {
			c.Properties, c.Body = []byte{0, 0}, []byte("m")
			contents = append(contents, c.Append(nil))
			encoded = AppendMessage(encoded, &Message{Copies: []Copy{{Queue: 1}}, Content: c.Append(nil)})
		}
		err = errors.Join(err, w.Messages(encoded))
	}
	sections := sectionReader{r: &out}
	testsupport.Must(t, errors.Join(err, w.End()))
	r, err := NewReader(bytes.NewReader(out.Bytes()))
	testsupport.Must(t, errors.Join(err, sections.begin()))
	var m Message
	for i, want := range contents {
		if err := r.Next(&m); err != nil || !bytes.Equal(m.Content, want) {
			t.Errorf("message %d is %q (%v), want %q", i, m.Content, err, want)
		}
	}
	testsupport.ExpectError(t, "after the last message, Next", r.Next(&m), io.EOF)
	for k, payload, err := sections.next(); err == nil; k, payload, err = sections.next() {
		if k < kindsToSkip && bytes.Contains(payload, []byte("secret")) {
			t.Errorf("a section of kind %d has hidden parts, want them only in kinds from %d on", k, kindsToSkip)
		}
	}
}
