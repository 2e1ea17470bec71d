package bodies

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/log"
)

const (
	// maxFetches limits how many fetch requests a broker sends at a time, and also how many it serves
	// at a time. This bounds the memory used for fetching.
	maxFetches = 8
	// maxFetchBytes bounds the total size of the bodies in one fetch. A single body may be larger.
	maxFetchBytes = 1 << 20
	// pieceTimeout is how long a fetch waits for the next piece before it asks another broker.
	pieceTimeout = time.Second
	// fetchTimeout bounds a fetch with all its attempts.
	fetchTimeout = 20 * time.Second
)

var (
	errNoBody            = fmt.Errorf("%w: the brokers that have it did not answer in time", gateway.ErrBodyUnavailable)
	errIncompleteReplica = errors.New("broker: this broker has no complete replica of the group")
)

// fetch gets message bodies from other brokers, in the order of refs. It tries one broker after
// another until ctx ends or fetchTimeout passes.
//
// Errors: log.ErrNotFound if one of the messages is gone; errNoBody if no broker sent the bodies.
func (s *Source) fetch(ctx context.Context, g entry.GroupID, refs []entry.Ref) ([][]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	select {
	case s.fetching <- struct{}{}:
		defer func() { <-s.fetching }()
	case <-ctx.Done():
		return nil, errNoBody
	}
	var err error
	for attempt := 0; ctx.Err() == nil; attempt++ {
		from := s.chooseBroker(g, attempt)
		if from == "" {
			if s.Gateways.Get(g).IsGone() {
				return nil, errNoBody
			}
			_ = base.Sleep(ctx, pieceTimeout/10)
			continue
		}
		var bodies [][]byte
		if bodies, err = s.fetchFrom(ctx, from, g, refs); err == nil || errors.Is(err, log.ErrNotFound) {
			return bodies, err
		}
		s.Logger.Debug("fetching messages from another broker failed", "group", g, "peer", from, "err", err)
		_ = base.Sleep(ctx, pieceTimeout/100)
	}
	return nil, fmt.Errorf("%w: %w", errNoBody, cmp.Or(err, ctx.Err()))
}

// chooseBroker returns the broker to ask in the given attempt, starting with the leader. It returns
// "" if no replica is reachable.
func (s *Source) chooseBroker(g entry.GroupID, attempt int) string {
	replicas := s.Peers.ReachableReplicas(g)
	if len(replicas) == 0 {
		return ""
	}
	leader := s.Gateways.Get(g).Leader()
	if at := slices.Index(replicas, leader); at > 0 {
		replicas = slices.Insert(slices.Delete(replicas, at, at+1), 0, leader)
	}
	return replicas[attempt%len(replicas)]
}

func (s *Source) fetchFrom(ctx context.Context, from string, g entry.GroupID, refs []entry.Ref) ([][]byte, error) {
	total := 0
	for _, ref := range refs {
		total += int(ref.Size)
	}
	request := s.Asker.NewRequest(g, groupmsg.BodyRequest{Refs: refs})
	a, err := s.Asker.Ask(ctx, gateway.Question{To: from, Request: request, Size: total, Patience: pieceTimeout})
	if err != nil {
		return nil, err
	}
	return splitBodies(a.Bytes, refs), nil
}

func splitBodies(bytes []byte, refs []entry.Ref) (bodies [][]byte) {
	for _, ref := range refs {
		bodies = append(bodies, bytes[:ref.Size:ref.Size])
		bytes = bytes[ref.Size:]
	}
	return bodies
}
