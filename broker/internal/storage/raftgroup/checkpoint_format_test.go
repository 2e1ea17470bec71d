package raftgroup

import (
	"bytes"
	"io"
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/replicate"
)

func TestCheckpointRecordsMembers(t *testing.T) {
	members := replicate.Members{Voters: []uint64{3, 5}, Learners: []uint64{7}}
	state := func(w io.Writer) error { _, err := io.WriteString(w, "MMQC state"); return err }
	var with, without bytes.Buffer
	testsupport.Must(t, WithMembers(members, state)(&with))
	testsupport.Must(t, state(&without))
	for _, x := range []struct {
		file io.Reader
		want []uint64
	}{{&with, members.Voters}, {&without, nil}} {
		got, in, err := ReadMembers(x.file)
		testsupport.Must(t, err)
		rest, err := io.ReadAll(in)
		if err != nil || string(rest) != "MMQC state" || !slices.Equal(got.Voters, x.want) {
			t.Errorf("got members %v, state %q, error %v; want voters %v and the state unchanged", got, rest, err, x.want)
		}
	}
}
