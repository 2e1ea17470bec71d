package backupfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"reflect"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// withQueues returns a topology that has queues with the given ids.
func withQueues(t testing.TB, ids ...entry.QueueID) *topology.State {
	t.Helper()
	var ops []byte
	for _, id := range ids {
		var err error
		ops, err = topology.AppendDeclareQueue(ops, &topology.Queue{
			ID: id, Vhost: "/", Name: fmt.Sprint("q", id), Durable: true, Type: "classic", Arguments: amqp.Table{"x-max-priority": int32(3)},
		})
		testsupport.Must(t, err)
	}
	s := topology.New()
	testsupport.Must(t, s.Apply(1, topology.AppendSubmission(topology.AppendBatch(nil, 1), 1, 1, ops), new(topology.Effects)))
	return s
}

var samples = []Message{
	{Copies: []Copy{{Queue: 1}}, Content: []byte("a")},
	{Copies: []Copy{{Queue: 1, Deliveries: 7, Redelivered: true}, {Queue: 2, Expires: true, Left: 1500 * time.Millisecond}}, Content: []byte("in two")},
	{Copies: []Copy{{Queue: 2, Dropped: true}}, Content: []byte{}},
	{Copies: []Copy{{Queue: 2, Expires: true}, {Queue: 99}}, Content: bytes.Repeat([]byte("large "), 20)},
}

// sample returns a backup of the sample messages above. The callback writes the backup's end.
func sample(t testing.TB, end func(*Writer)) []byte {
	t.Helper()
	var out bytes.Buffer
	vhost := "/"
	w, err := NewWriter(&out, Head{Created: time.Unix(1e9, 0).UTC(), Version: "1", Broker: "b1", Vhost: &vhost, Messages: 6}, withQueues(t, 1, 2))
	testsupport.Must(t, err)
	for i := range samples {
		testsupport.Must(t, w.Messages(AppendMessage(nil, &samples[i])))
	}
	end(w)
	return out.Bytes()
}

func whole(w *Writer) { _ = w.End() } // Writing to a buffer can't fail.

// read reads a backup to its end.
func read(r io.Reader) (*Reader, []Message, error) {
	b, err := NewReader(r)
	if err != nil {
		return nil, nil, err
	}
	var all []Message
	for {
		var m Message
		if err := b.Next(&m); errors.Is(err, io.EOF) {
			return b, all, nil
		} else if err != nil {
			return b, all, err
		}
		m.Content = bytes.Clone(m.Content)
		if m.Content == nil {
			m.Content = []byte{}
		}
		all = append(all, m)
	}
}

func TestABackupIsReadAsItWasWritten(t *testing.T) {
	for name, r := range map[string]io.Reader{
		"at once": bytes.NewReader(sample(t, whole)), "byte by byte": iotest.OneByteReader(bytes.NewReader(sample(t, whole))),
	} {
		b, all, err := read(r)
		if err != nil || !reflect.DeepEqual(all, samples) {
			t.Fatalf("%s: read returned error %v and these messages, want the samples:\n%+v", name, err, all)
		}
		if b.Head.Broker != "b1" || *b.Head.Vhost != "/" || b.Head.Queue != nil || b.Head.Messages != 6 {
			t.Errorf("%s: the head is %+v, want broker b1, vhost /, no queue and 6 messages", name, b.Head)
		}
		if q := b.Topology.Queue("/", "q2"); q == nil || q.ID != 2 || b.Topology.Users().Named("guest") == nil {
			t.Errorf("%s: q2 is %+v, want a topology with queue id 2 and the user guest", name, q)
		}
	}
	b, err := NewReader(bytes.NewReader(sample(t, whole)))
	testsupport.Must(t, err)
	s, err := b.Summarize(func(uint64) {})
	want := []Queue{{"/", "q1", 2, 7}, {"/", "q2", 3, 126}} // Queue 99 was deleted during the backup.
	if err != nil || !reflect.DeepEqual(s.Queues, want) || s.Messages != 5 || s.Size != int64(len(sample(t, whole))) {
		t.Errorf("Summarize = %+v, %v; want queues %+v, 5 messages and the stream's size", s, err, want)
	}
}

// Any changed or missing byte causes an error, and the reader never returns a corrupt message.
func TestCorruptionIsDetectedAtEveryOffset(t *testing.T) {
	good := sample(t, whole)
	check := func(what string, bytes []byte, kinds ...error) {
		t.Helper()
		_, all, err := read(strings.NewReader(string(bytes)))
		is := false
		for _, kind := range kinds {
			is = is || errors.Is(err, kind)
		}
		if !is || !IsFault(err) || len(all) > len(samples) || (len(all) > 0 && !reflect.DeepEqual(all, samples[:len(all)])) {
			t.Fatalf("%s: read returned %v after %d messages, want the matching fault and only intact messages", what, err, len(all))
		}
	}
	for i := range good {
		for _, flip := range []byte{1, 0x80, 0xff} {
			bad := bytes.Clone(good)
			bad[i] ^= flip
			check(fmt.Sprintf("byte %d XORed with %x", i, flip), bad, ErrDamaged, ErrNoBackup, errNewer)
		}
		check(fmt.Sprintf("the first %d bytes", i), good[:i], ErrCut, ErrNoBackup)
	}
	check("a byte after the end mark", append(bytes.Clone(good), 0), ErrDamaged)
	check("two concatenated backups", append(bytes.Clone(good), good...), ErrDamaged)
	check("an aborted backup", sample(t, func(w *Writer) { w.Break(errors.New("no disk")) }), ErrBroken)
}

func TestReadErrorIsNotReportedAsCorruption(t *testing.T) {
	good, broken := sample(t, whole), errors.New("broken link")
	for i := range good {
		if _, _, err := read(io.MultiReader(bytes.NewReader(good[:i]), iotest.ErrReader(broken))); !errors.Is(err, broken) || IsFault(err) {
			t.Fatalf("after %d bytes: read returned %v, want the underlying reader's error and no fault", i, err)
		}
	}
}

// A later release may add optional sections, which this release skips.
func TestReaderSkipsOptionalSections(t *testing.T) {
	more := func(w *Writer) {
		testsupport.Must(t, w.sections.write(255, []byte("new")))
		whole(w)
	}
	if _, all, err := read(bytes.NewReader(sample(t, more))); err != nil || len(all) != len(samples) {
		t.Errorf("read %d messages, %v; want %d", len(all), err, len(samples))
	}
	unknown := func(w *Writer) {
		testsupport.Must(t, w.sections.write(kindsToSkip-1, nil))
		whole(w)
	}
	_, _, err := read(bytes.NewReader(sample(t, unknown)))
	testsupport.ExpectError(t, "with an unknown required section, read", err, ErrDamaged)
}

func FuzzMessages(f *testing.F) {
	var all []byte
	for i := range samples {
		all = AppendMessage(all, &samples[i])
	}
	f.Add(all)
	f.Fuzz(func(t *testing.T, b []byte) {
		for len(b) > 0 {
			var m, again Message
			rest, err := cutMessage(b, &m)
			if err != nil {
				return
			}
			if left, err := cutMessage(AppendMessage(nil, &m), &again); err != nil || len(left) > 0 || (!reflect.DeepEqual(m, again) && len(m.Content) > 0) {
				t.Fatalf("a round trip changed the message:\nwant %+v\ngot %+v, %v", m, again, err)
			}
			b = rest
		}
	})
}
