package backupfile

import (
	"bytes"
	"reflect"
	"testing"
	"time"
)

// MirrorMQ 0.2.0 reads only version 1, and would deliver a delayed message at once.
func TestOnlyBackupsWithDelayedMessagesHaveVersion2(t *testing.T) {
	if version := sample(t, whole)[len(backupMagic)]; version != 1 {
		t.Errorf("a backup without delayed messages has version %d, want 1", version)
	}
	want := []Message{{Content: []byte("later"), Copies: []Copy{
		{Queue: 1, Due: time.Date(2300, 1, 1, 0, 0, 0, 0, time.UTC).UnixMilli(), Expires: true, Left: time.Second},
		{Queue: 2, Due: 1, Retry: true, Deliveries: 3, Acquired: 5, Redelivered: true},
	}}}
	var out bytes.Buffer
	w, err := NewWriter(&out, Head{Messages: 2, Delayed: 2}, withQueues(t, 1, 2))
	if err == nil {
		err = w.Messages(AppendMessage(nil, &want[0]))
	}
	if err != nil {
		t.Fatal(err)
	}
	whole(w)
	if version := out.Bytes()[len(backupMagic)]; version != 2 {
		t.Errorf("a backup with delayed messages has version %d, want 2", version)
	}
	if _, got, err := read(&out); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("read %+v (error %v), want %+v", got, err, want)
	}
}
