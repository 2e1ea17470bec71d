package management

import (
	"context"
	"errors"
)

// Others implements admin.Others.
func (s *Source) Others() (names []string) {
	if !s.isOpen.Load() || s.Membership == nil {
		return nil
	}
	for _, name := range s.Living() {
		if name != s.Name {
			names = append(names, name)
		}
	}
	return names
}

var errAlone = errors.New("there are no other brokers")

// Ask implements admin.Others.
func (s *Source) Ask(ctx context.Context, broker string, question []byte) ([]byte, error) {
	if s.Membership == nil {
		return nil, errAlone
	}
	return s.Membership.Ask(ctx, broker, question)
}
