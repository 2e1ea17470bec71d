package queuegroup

import (
	"context"
	"errors"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/queue"
)

// maxLatecomers bounds the messages that arrive while a capture follows its group. Each takes 80 bytes.
const maxLatecomers = 1 << 19

// ErrLostTrack is returned when a capture could not take in all messages that arrived after its snapshot.
var ErrLostTrack = errors.New("broker: the capture has missed new messages")

// followEntry passes an applied entry to the captures that follow the group.
func (g *Group) followEntry(fx *queue.Effects) {
	for _, c := range slices.Backward(g.followers) { // Backward, because the loop may remove c.
		c.latecomers.Add(g.state, fx)
		if c.latecomers.Len() > maxLatecomers {
			g.unfollow(c)
		}
	}
}

// unfollow reports whether the capture followed the group until now.
func (g *Group) unfollow(c *Capture) bool {
	at := slices.Index(g.followers, c)
	if at < 0 {
		return false
	}
	g.followers = slices.Delete(g.followers, at, at+1)
	c.hold.limit(c, g.state.Applied())
	return true
}

// dropFollowers is called when a checkpoint replaces the state, because it hides the entries before it.
func (g *Group) dropFollowers() {
	for len(g.followers) > 0 {
		g.unfollow(g.followers[0])
	}
}

// Complete ends the time in which the capture takes in new messages. Only then may it be read.
//
// Errors: ErrLostTrack, or an error of raftgroup.Ask.
func (c *Capture) Complete(ctx context.Context) error {
	g := c.group
	whole, err := raftgroup.Ask(ctx, g.loop, func() bool {
		if !g.unfollow(c) {
			return false
		}
		c.latecomers.End(g.state)
		return true
	})
	if err != nil {
		return err
	}
	if !whole {
		return ErrLostTrack
	}
	c.Include(&c.latecomers)
	return nil
}
