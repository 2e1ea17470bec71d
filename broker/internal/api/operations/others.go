package operations

import "context"

// Others implements httpserver.Others.
func (s *Source) Others() (names []string) {
	if !s.isOpen.Load() {
		return nil
	}
	for _, name := range s.Membership.Living() {
		if name != s.Name {
			names = append(names, name)
		}
	}
	return names
}

// Ask implements httpserver.Others.
func (s *Source) Ask(ctx context.Context, broker string, question []byte) ([]byte, error) {
	return s.Membership.Ask(ctx, broker, question)
}
