package capture

import (
	"context"
	"errors"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/queue"
)

// From Set.Open until Capture.Complete, a capture follows its group: it collects the messages that arrive after its
// snapshot, the latecomers. If it has to stop following earlier, it lacks messages, and Complete fails.

// maxLatecomers bounds the messages that arrive while a capture follows its group. Each takes 80 bytes.
const maxLatecomers = 1 << 19

// errLostTrack is returned when a capture could not take in all messages that arrived after its snapshot.
var errLostTrack = errors.New("broker: the capture has missed new messages")

// HasFollowers reports whether a capture still takes in new messages. If so, the caller must set
// queue.Effects.ListPut before it applies an entry, so that the effects list the new messages for Applied.
func (s *Set) HasFollowers() bool { return len(s.followers) > 0 }

// Applied passes an applied entry to the captures that follow the group.
func (s *Set) Applied(fx *queue.Effects) {
	for _, c := range slices.Backward(s.followers) { // Backward, because the loop may remove c.
		c.latecomers.Add(s.replica.State, fx)
		if c.latecomers.Len() > maxLatecomers {
			s.unfollow(c)
		}
	}
}

// unfollow stops passing entries to a capture. It reports whether the capture followed the group until now.
func (s *Set) unfollow(c *Capture) bool {
	at := slices.Index(s.followers, c)
	if at < 0 {
		return false
	}
	s.followers = slices.Delete(s.followers, at, at+1)
	// c.hold keeps the log's entries that the capture must read. The capture gets no later messages, so it needs
	// no later entries.
	c.hold.limit(c, s.replica.State.Applied())
	return true
}

// DropFollowers is called when a checkpoint replaces the state. The captures would never see the entries that
// the checkpoint skips, so their calls of Complete must fail.
func (s *Set) DropFollowers() {
	for len(s.followers) > 0 {
		s.unfollow(s.followers[0])
	}
}

// Complete ends the time in which the capture takes in new messages. Only then may it be read.
//
// Errors: errLostTrack, or an error of raftgroup.Ask.
func (c *Capture) Complete(ctx context.Context) error {
	s := c.set
	whole, err := raftgroup.Ask(ctx, s.replica.Loop, func() bool {
		if !s.unfollow(c) {
			return false
		}
		c.latecomers.End(s.replica.State)
		return true
	})
	if err != nil {
		return err
	}
	if !whole {
		return errLostTrack
	}
	c.Include(&c.latecomers)
	return nil
}
