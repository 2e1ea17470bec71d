package operations

import (
	"context"
	"slices"
)

// Others implements httpserver.Others.
func (s *Source) Others() []string {
	if !s.isOpen.Load() {
		return nil
	}
	return slices.DeleteFunc(s.Membership.Peers.Living(), func(name string) bool { return name == s.Name })
}

// Ask implements httpserver.Others.
func (s *Source) Ask(ctx context.Context, broker string, question []byte) ([]byte, error) {
	return s.Membership.Questions.Ask(ctx, broker, question)
}
