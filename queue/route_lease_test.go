package queue

import (
	"bytes"
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

func routed(lease RouteLease, sequence uint64, queues ...entry.QueueID) []byte {
	return append(AppendRouted(nil, lease), publishes(queues, "p", sequence)...)
}

func TestOnlyPublishesUnderARevokedLeaseAreRefused(t *testing.T) {
	p := newProducerTest(t)
	p.apply(1, AppendRevoke(AppendRevoke(nil, RouteLease{Holder: 7, Epoch: 20}), RouteLease{Holder: 7, Epoch: 10}))
	p.m = restored(t, p.m)
	p.apply(1, slices.Concat(
		routed(RouteLease{Holder: 7, Epoch: 19}, 1, 1),
		publishes([]entry.QueueID{1}, "p", 2),
		routed(RouteLease{Holder: 7, Epoch: 20}, 3, 1),
		routed(RouteLease{Holder: 8, Epoch: 1}, 4, 1),
	))
	p.expect(3, 0, 0)
	if got, want := p.fx.Results[0].Ops, []OpResult{{Kind: Enqueue, Code: Revoked}}; !slices.Equal(got, want) {
		t.Errorf("the results are %+v, want %+v", got, want)
	}

	p.apply(1, routed(RouteLease{Holder: 7, Epoch: 21}, 1, 1, 2)) // The retry has the new route, and is no duplicate.
	p.expect(4, 1, 0)
}

func TestARepeatedSubmissionLearnsOfItsRevokedLease(t *testing.T) {
	p := newProducerTest(t)
	ops := slices.Concat(
		routed(RouteLease{Holder: 7}, 1, 1),
		AppendRevoke(nil, RouteLease{Holder: 7, Epoch: 1}),
		routed(RouteLease{Holder: 7}, 2, 1),
		AppendCheckLease(nil, RouteLease{Holder: 7, Epoch: 1}),
		AppendCheckLease(nil, RouteLease{Holder: 7}),
	)
	for range 2 {
		must(p.m.Apply(p.m.Applied()+1, AppendSubmission(AppendBatch(nil, 1), 5, 1, ops), &p.fx))
		want := []OpResult{{Op: 2, Kind: Enqueue, Code: Revoked}, {Op: 4, Kind: CheckLease, Code: Revoked}}
		if got := p.fx.Results[0].Ops; !slices.Equal(got, want) {
			t.Errorf("the results are %+v, want %+v", got, want)
		}
	}
}

func TestAPublishByNameNeedsItsLeaseOnlyIfItsQueueIsGone(t *testing.T) {
	p := newProducerTest(t)
	ops := AppendRevoke(nil, RouteLease{Holder: 7, Epoch: 20})
	for _, c := range []struct {
		epoch uint64
		queue entry.QueueID
	}{{19, 1}, {19, 3}, {20, 3}} {
		ops = AppendRoutedByName(ops, RouteLease{Holder: 7, Epoch: c.epoch})
		ops = AppendEnqueue(ops, []entry.QueueID{c.queue}, 0)
	}
	p.apply(1, ops)
	p.expect(1, 0, 0)
	want := []OpResult{{Op: 2, Kind: Enqueue, Code: Revoked}, {Op: 3, Kind: Enqueue, Code: NoQueue}}
	if got := p.fx.Results[0].Ops; !slices.Equal(got, want) {
		t.Errorf("the results are %+v, want %+v", got, want)
	}
}

func TestARedirectedPublishKeepsItsLease(t *testing.T) {
	lease := RouteLease{Holder: 1 << 31, Epoch: 300}
	var got []byte
	must(EachPublish(slices.Concat(routed(lease, 1, 1, 2), routed(lease, 2, 1, 2)), func(p *PublishOp) {
		if got != nil {
			p.DropProducer()
		}
		got = p.Append(got, []entry.QueueID{2})
	}))
	want := slices.Concat(routed(lease, 1, 2), AppendEnqueue(AppendRouted(nil, lease), []entry.QueueID{2}, 2), []byte("hi"))
	if !bytes.Equal(got, want) {
		t.Errorf("the redirected ops are %x, want %x", got, want)
	}
}
