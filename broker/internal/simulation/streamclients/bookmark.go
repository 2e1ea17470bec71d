package streamclients

import (
	"sync"

	proto "github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

// bookmark is the offset that is stored under one name. Its readers store only offsets above the one that
// they have last been told, so the brokers' answers must not fall. It is safe for concurrent use.
type bookmark struct {
	stream, name string
	// fenced says that single active consumers store the offset. Otherwise a late store of a former
	// connection may lower it.
	fenced bool

	mu     sync.Mutex
	stores map[uint64]store // by the offset that was sent
	next   uint64           // the offset after the one that a broker has told; 0 before
	// lastQuery has the number of each connection's last query. A consumer's turn begins with one.
	lastQuery map[*conn]int
	queries   int
}

type store struct {
	// sender is nil once a later query of that connection has shown that the store can't arrive any more.
	sender *conn
	turn   int // the number of the sender's last query before the store
}

func newBookmark(stream, name string, fenced bool) *bookmark {
	return &bookmark{stream: stream, name: name, fenced: fenced, stores: map[uint64]store{}, lastQuery: map[*conn]int{}}
}

func (b *bookmark) store(c *conn, offset uint64) error {
	b.mu.Lock()
	b.stores[offset] = store{sender: c, turn: b.lastQuery[c]}
	b.mu.Unlock()
	c.a.Tell("stores the offset %d", offset)
	return c.send(proto.StoreOffset, b.name, b.stream, offset)
}

// query returns the offset after the stored one, or 0. It accepts no refusal, because the Java client would
// take that for a missing offset, and skip its backlog.
func (b *bookmark) query(c *conn) (next uint64, err error) {
	b.mu.Lock()
	least := b.next
	b.queries++
	b.lastQuery[c] = b.queries
	b.mu.Unlock()
	code, answer, err := c.ask(proto.QueryOffset, b.name, b.stream)
	if err != nil {
		return 0, err
	}
	var offset uint64
	if proto.Scan(answer, &offset) != nil || (code != proto.OK && code != proto.NoOffset) {
		return 0, c.violation("the query for the offset of %s got %v", b.name, code)
	}
	if code == proto.OK {
		next = offset + 1
	}
	c.a.Tell("is told that %s continues at offset %d", b.name, next)
	return next, b.judge(c, least, next)
}

func (b *bookmark) judge(c *conn, least, next uint64) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	told, wasSent := b.stores[next-1]
	switch {
	case next > 0 && !wasSent:
		return c.violation("%s has the offset %d, which nobody has stored", b.name, next-1)
	case next >= least:
		b.next = max(b.next, next)
	case !b.fenced && told.sender != nil:
		b.next = next
	case b.fenced && told.turn > b.stores[least-1].turn: // The successor began before the higher offset arrived.
		b.next = next
	default:
		return c.violation("the stored offset of %s has fallen: it continued at %d, and now does at %d", b.name, least, next)
	}
	for offset, s := range b.stores {
		if s.sender == c {
			b.stores[offset] = store{turn: s.turn}
		}
	}
	return nil
}
