package client

import (
	"context"
	"slices"
)

// generation counts the messages that a producer accepted between two calls of Flush.
type generation struct {
	live  int           // the number of messages that have no result yet
	ended chan struct{} // closed when that number reaches 0; nil while messages are still being added
}

// Flush waits until every message published before the call is confirmed or has failed. So nil doesn't mean that all
// are confirmed: ask each Confirmation, or use PublishBatch.
func (p *Producer) Flush(ctx context.Context) error {
	p.mu.Lock()
	if current := p.mu.generation; current.live > 0 {
		current.ended = make(chan struct{})
		p.mu.flushed = append(p.mu.flushed, current)
		p.mu.generation = &generation{}
	}
	earlier := slices.Clone(p.mu.flushed)
	p.mu.Unlock()
	for _, g := range earlier {
		select {
		case <-g.ended:
		case <-ctx.Done():
			return causeOf(ctx)
		}
	}
	return nil
}

// leave removes a message from its generation's count. REQUIRES: mu held.
func (p *Producer) leave(g *generation) {
	g.live--
	if g.live == 0 && g.ended != nil {
		close(g.ended)
		p.mu.flushed = slices.DeleteFunc(p.mu.flushed, func(other *generation) bool { return other == g })
	}
}
