package bodies

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/gateway"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/log"
)

const (
	// maxFetches is how many fetches a broker makes at a time, and how many it serves. It
	// bounds the memory that they take.
	maxFetches = 8
	// maxFetchBytes bounds the bodies of one fetch, except for a single larger one.
	maxFetchBytes = 1 << 20
	// pieceTimeout is how long a fetch waits for the next piece before it asks another broker.
	pieceTimeout = time.Second
	// fetchTimeout bounds a fetch with all its attempts.
	fetchTimeout = 20 * time.Second
)

var (
	errNoBody = errors.New("broker: no broker that has the message sent it in time")
	// errLinkBroken is returned when a link is currently unusable.
	errLinkBroken = errors.New("broker: the link is broken")
	errNoCopy     = errors.New("broker: this broker has no complete copy of the group")
)

// fetch is an attempt to get bodies from one broker.
type fetch struct {
	from  string
	bytes []byte // all bodies, concatenated
	have  int
	// progress has a token when a piece came or the attempt ended; done and err are read
	// with the source's mu held.
	progress chan struct{}
	done     bool
	err      error
}

// fetch gets message bodies from other brokers, in the order of refs. It tries one broker after
// another until ctx ends or fetchTimeout passes.
//
// Errors: log.ErrNotFound when one of the messages is gone, errNoBody.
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
		s.Logger.Debug("fetching messages from another broker", "group", g, "not from", from, "err", err)
		_ = base.Sleep(ctx, pieceTimeout/100)
	}
	return nil, fmt.Errorf("%w: %w", errNoBody, cmp.Or(err, ctx.Err()))
}

// chooseBroker returns the broker to ask in the given attempt, starting with the leader. It returns
// "" if no copy is reachable.
func (s *Source) chooseBroker(g entry.GroupID, attempt int) string {
	copies := s.Peers.ReachableCopies(g)
	if len(copies) == 0 {
		return ""
	}
	leader := s.Gateways.Get(g).Leader()
	if at := slices.Index(copies, leader); at > 0 {
		copies = slices.Insert(slices.Delete(copies, at, at+1), 0, leader)
	}
	return copies[attempt%len(copies)]
}

func (s *Source) fetchFrom(ctx context.Context, from string, g entry.GroupID, refs []entry.Ref) ([][]byte, error) {
	m := &gateway.Message{Kind: gateway.MsgFetch, Group: g}
	total := 0
	for _, ref := range refs {
		m.Numbers = append(m.Numbers, ref.Index, uint64(ref.Offset), uint64(ref.Size))
		total += int(ref.Size)
	}
	f := &fetch{from: from, bytes: make([]byte, total), progress: make(chan struct{}, 1)}
	s.mu.Lock()
	s.mu.next++
	m.Call = s.mu.next
	s.mu.fetches[m.Call] = f
	s.mu.Unlock()
	defer func() {
		s.mu.Lock()
		delete(s.mu.fetches, m.Call)
		s.mu.Unlock()
	}()
	if !s.Peers.SendTo(from, gateway.ToLeader, m) {
		return nil, errLinkBroken
	}
	timer := time.NewTimer(pieceTimeout)
	defer timer.Stop()
	for {
		select {
		case <-f.progress:
			timer.Reset(pieceTimeout)
		case <-timer.C:
			return nil, errNoBody
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		s.mu.Lock()
		done, err := f.done, f.err
		s.mu.Unlock()
		if done {
			return splitBodies(f.bytes, refs), err
		}
	}
}

func splitBodies(bytes []byte, refs []entry.Ref) (bodies [][]byte) {
	for _, ref := range refs {
		bodies = append(bodies, bytes[:ref.Size:ref.Size])
		bytes = bytes[ref.Size:]
	}
	return bodies
}

// Receive handles another broker's answer to a fetch: the bytes from offset m.N, or an error.
func (s *Source) Receive(from string, m *gateway.Message) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.mu.fetches[m.Call]
	if f == nil || f.from != from || f.done {
		return
	}
	switch {
	case m.Code == gateway.ReplyEmpty:
		f.done, f.err = true, fmt.Errorf("%s: %w", from, log.ErrNotFound)
	case m.Code != gateway.ReplyOK:
		f.done, f.err = true, gateway.RemoteError(m.Text)
	case m.N != uint64(f.have) || len(m.Ops) > len(f.bytes)-f.have:
		f.done, f.err = true, errLinkBroken // A piece is missing.
	default:
		f.have += copy(f.bytes[f.have:], m.Ops)
		f.done = f.have == len(f.bytes)
	}
	f.signal()
}

// LinkBroken fails the fetches from a broker, since their answers may be lost. It also ends backlog
// transfers with that broker.
func (s *Source) LinkBroken(from string) {
	s.copiesBroken(from)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, f := range s.mu.fetches {
		if f.from == from && !f.done {
			f.done, f.err = true, errLinkBroken
			f.signal()
		}
	}
}

func (f *fetch) signal() {
	select {
	case f.progress <- struct{}{}:
	default:
	}
}
