package raftgroup

import (
	"bytes"
	"io"
	"reflect"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/replicate"
)

func TestCheckpointRecordsItsHead(t *testing.T) {
	members := replicate.Members{Voters: []uint64{3, 5}, Learners: []uint64{7}}
	state := func(w io.Writer) error { _, err := io.WriteString(w, "MMQC state"); return err }
	for _, want := range []Head{{}, {Members: members}, {members, replicate.History{entry.Position{}, {Term: 2, Index: 300}}}} {
		write := WithHead(want, state)
		if want.Members.Empty() { // as the first release wrote it
			write = state
		}
		var file bytes.Buffer
		testsupport.Must(t, write(&file))
		got, in, err := ReadHead(&file)
		testsupport.Must(t, err)
		rest, err := io.ReadAll(in)
		if err != nil || string(rest) != "MMQC state" || !reflect.DeepEqual(got, want) {
			t.Errorf("got the head %v, state %q, error %v; want the head %v and the state unchanged", got, rest, err, want)
		}
	}
}
