package queue

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// checked returns a link's publish to queue 1. A checksum of 0 stands for a link of release 0.4.0.
func checked(link string, block int, sequence uint64, checksum uint32) (ops []byte) {
	if checksum != 0 {
		ops = AppendChecked(ops, checksum)
	}
	return append(ops, publishes([]entry.QueueID{1}, fmt.Sprintf("%s%s/%x", entry.LinkProducerPrefix, link, block), sequence)...)
}

func TestAKnownNumberWithAnotherChecksumIsNew(t *testing.T) {
	p := newProducerTest(t)
	var messages uint64
	for _, step := range []struct {
		sequence uint64
		checksum uint32
		isNew    bool
	}{
		{3, 30, true}, {3, 30, false}, {3, 31, true}, {3, 31, false}, {3, 0, false},
		{2, 0, true}, {2, 20, false}, {4, 0, true}, {4, 40, false},
		{1, 10, true}, {ProducerWindow, 1<<32 - 1, true}, {ProducerWindow, 1<<32 - 1, false}, {1, 11, true}, {1, 11, false},
	} {
		duplicates := 1
		if step.isNew {
			messages++
			duplicates = 0
		}
		p.apply(1, checked("l", 0, step.sequence, step.checksum))
		p.expect(messages, 0, duplicates)
		p.m = restored(t, p.m)
	}
}

func TestChecksumsFollowTheirQueueToOtherGroups(t *testing.T) {
	s := sideWith(Settings{Vhost: "/"})
	s.apply(1, checked("l", 0, 1, 1))
	for epoch := uint64(1); epoch < 4; epoch++ {
		next := newSide()
		next.apply(1, s.sealAndTakeOver(t, epoch))
		next.changeLeader()
		next.apply(1, checked("l", 0, 1, uint32(epoch)))
		next.expectMessages(t, 1, 0)
		for range 2 {
			next.apply(1, checked("l", 0, 1, uint32(epoch+1)))
			next.expectMessages(t, 1, 1)
			next.changeLeader()
		}
		s = next
	}
}

func TestAQueueTakesOnlyTheNewestChecksumsAlong(t *testing.T) {
	const fitting = maxMovedChecksums / (4 * ProducerWindow)
	s := sideWith(Settings{Vhost: "/"})
	client := publishes([]entry.QueueID{1}, "client", 1)
	s.apply(1, client)
	for link := range fitting + 1 {
		s.apply(1, checked(fmt.Sprint(link), 0, ProducerWindow, 1))
	}
	next := newSide()
	next.apply(1, s.sealAndTakeOver(t, 1))
	next.apply(1, append(client, checked("1", 0, ProducerWindow, 1)...))
	next.expectMessages(t, 1, 0)
	next.apply(1, checked("0", 0, ProducerWindow, 1))
	next.expectMessages(t, 1, 1)
}

func TestASnapshotKeepsItsChecksums(t *testing.T) {
	p := newProducerTest(t)
	p.apply(1, checked("l", 0, 1, 10))
	snapshot := p.m.Snapshot()
	var before, after bytes.Buffer
	must(snapshot.Checkpoint(&before))
	p.apply(1, checked("l", 0, 1, 11))
	must(snapshot.Checkpoint(&after))
	if !bytes.Equal(before.Bytes(), after.Bytes()) {
		t.Error("a later publish has changed the snapshot")
	}
}

func TestABusyLinkPushesOutOnlyItsOwnProducers(t *testing.T) {
	p := newProducerTest(t)
	others := append(checked("idle", 0, 1, 1), publishes([]entry.QueueID{1}, "client", 1)...)
	p.apply(1, others)
	for block := range maxLinkProducers + 1 {
		p.apply(1, checked("busy", block, 1, 1))
	}
	p.apply(1, append(others, checked("busy", 1, 1, 1)...))
	p.expect(maxLinkProducers+3, 0, 3)
	p.apply(1, checked("busy", 0, 1, 1))
	p.expect(maxLinkProducers+4, 0, 0)
}

func TestAnInvalidCheckedPublishIsMalformed(t *testing.T) {
	for name, ops := range map[string][]byte{
		"no checksum":       append(AppendChecked(nil, 0), checked("l", 0, 1, 0)...),
		"too high a number": checked("l", 0, ProducerWindow+1, 1),
		"no producer":       AppendEnqueue(AppendChecked(nil, 1), []entry.QueueID{1}, 0),
	} {
		if err := EachPublish(ops, func(*PublishOp) {}); !errors.Is(err, ErrMalformed) {
			t.Errorf("%s: the error is %v, want %v", name, err, ErrMalformed)
		}
	}
}

func TestAPublishDropsAllThatNamesItsProducer(t *testing.T) {
	plain := append(AppendEnqueue(nil, []entry.QueueID{1}, 2), "hi"...)
	for _, ops := range [][]byte{plain, checked("l", 0, 1, 0), checked("l", 0, 300, 300), append(AppendTracked(nil, 5, 1), checked("l", 0, 1, 0)...)} {
		must(EachPublish(ops, func(p *PublishOp) {
			p.DropProducer()
			if got := p.Append(nil, p.Queues); !bytes.Equal(got, plain) {
				t.Errorf("%x without its producer is %x, want %x", ops, got, plain)
			}
		}))
	}
}
