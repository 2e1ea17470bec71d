package backupfile

import (
	"bytes"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// An older release would send the mark to consumers.
func TestABackupHasTheFlagInPlaceOfTheInheritedMark(t *testing.T) {
	content := entry.Content{Properties: []byte{0, 0}, Body: []byte("body")}
	want := AppendMessage(nil, &Message{Content: content.Append(nil), Copies: []Copy{{Queue: 1, Redelivered: true}}})
	content.IsInherited = true
	got, _ := splitHidden(AppendMessage(nil, &Message{Content: content.Append(nil), Copies: []Copy{{Queue: 1}}}))
	if !bytes.Equal(got, want) {
		t.Errorf("the backup has %q, want %q", got, want)
	}
}
