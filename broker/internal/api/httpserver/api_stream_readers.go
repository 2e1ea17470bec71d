package httpserver

import (
	"cmp"
	"net/http"
	"slices"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// streamReaders lists the readers of all protocols, those that are furthest behind first. It names a reader's
// connection only to a viewer that may see that connection.
func (s *streamClientHandlers) streamReaders(w http.ResponseWriter, r *http.Request, args []string) {
	of, ok := s.selectedStreams(w, r, args)
	if !ok {
		return
	}
	isShown := shownVhosts(r, args)
	list := filter(s.source.StreamReaders(of), func(one *apitypes.StreamReader) bool { return isShown(one.Vhost) })
	base.Sort(list, compareReaders) // The time may not suffice for all ages.
	s.source.AddLagAges(list)
	for i := range list {
		if one := &list[i]; one.Channel != nil && !viewerOf(r).owns(one.Channel.User) {
			one.Channel, one.ConsumerTag = nil, ""
		}
	}
	for _, a := range s.peers.askForLists(w, r) {
		var there []apitypes.StreamReader
		if a.decode(&there) {
			list = append(list, there...)
		}
	}
	if !ownOnly(r) {
		list = joinStoredOffsets(list)
	}
	base.Sort(list, compareReaders)
	writeList(w, r, list, (*apitypes.StreamReader).Title, itself)
}

func compareReaders(a, b apitypes.StreamReader) int {
	order := cmp.Or(
		cmp.Compare(orZero(b.Lag)+b.Missed, orZero(a.Lag)+a.Missed),
		a.Key().Compare(b.Key()), cmp.Compare(a.Title(), b.Title()), cmp.Compare(a.State, b.State),
	)
	if order != 0 || a.Channel == nil || b.Channel == nil {
		return order
	}
	return cmp.Compare(a.Channel.Name, b.Channel.Name)
}

// joinStoredOffsets gives each connected reader the stored offset of its name. A name stays in the list as an
// absent reader only if no active one has it.
func joinStoredOffsets(list []apitypes.StreamReader) []apitypes.StreamReader {
	type key struct {
		stream apitypes.QueueName
		name   string
	}
	stored, taken := make(map[key]*apitypes.StreamReader), make(map[key]bool)
	for i := range list {
		if one := &list[i]; one.State == apitypes.ReaderAbsent && one.Name != "" {
			stored[key{one.Key(), one.Name}] = one
		}
	}
	for i := range list {
		one := &list[i]
		k := key{one.Key(), one.Name}
		if stored[k] == nil {
			continue
		}
		one.StoredOffset = stored[k].StoredOffset
		if one.State == apitypes.ReaderActive && one.Lag != nil {
			taken[k] = true
			// The client may not have handled what it has got. After a restart, it needs all after the stored offset.
			one.RetentionUsed = new(max(one.Risk(), stored[k].Risk()))
		}
	}
	return slices.DeleteFunc(list, func(one apitypes.StreamReader) bool {
		return one.State == apitypes.ReaderAbsent && taken[key{one.Key(), one.Name}]
	})
}
