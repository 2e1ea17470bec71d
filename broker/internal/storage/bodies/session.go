package bodies

import (
	"errors"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// usualHead is how many bytes of an entry nearly always include its first session.
const usualHead = 1 << 10

// entrySession is the result of Reader.Session for all messages of one log entry.
type entrySession struct {
	group   entry.GroupID
	index   uint64 // 0 for none
	session entry.SessionID
}

// Session returns queue.FirstSession of the log entry that holds a message. A call invalidates the
// content that Reader.Content last returned. The errors are the same as for Reader.Content. A broker
// without a replica of the group makes one fetch for each entry.
func (r *Reader) Session(g entry.GroupID, ref entry.Ref) (entry.SessionID, error) {
	if r.session.index != ref.Index || r.session.group != g {
		head, err := r.readHead(g, entry.Ref{Index: ref.Index, Size: min(ref.Offset, usualHead)})
		if err == nil && ref.Offset > usualHead && queue.FirstSession(head) == 0 {
			head, err = r.readHead(g, entry.Ref{Index: ref.Index, Size: ref.Offset})
		}
		if err != nil {
			return 0, err
		}
		r.session = entrySession{g, ref.Index, queue.FirstSession(head)}
	}
	return r.session.session, nil
}

// readHead returns the first bytes of a log entry.
func (r *Reader) readHead(g entry.GroupID, ref entry.Ref) ([]byte, error) {
	if r.source.has(g) {
		head, err := r.readLocal(g, ref)
		if err == nil {
			return head, nil
		}
		if r.source.has(g) && !errors.Is(err, errIncompleteReplica) {
			return nil, err
		}
	}
	if r.source.Gateways.Get(g) == nil || r.source.Peers == nil {
		return nil, noGroup(g)
	}
	var heads [][]byte
	var err error
	r.slot.ReleaseDuring(func() { heads, err = r.source.fetch(r.context, g, []entry.Ref{ref}) })
	if err != nil {
		return nil, err
	}
	return heads[0], nil
}
