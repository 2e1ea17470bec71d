package bus

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"strconv"
	"syscall"

	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/base"
)

// maxReplies bounds the replies that wait for Reply. Further ones are lost.
const maxReplies = 16

// asker is a connection with a route to one member only. It implements backbone.BusRoute.
type asker struct {
	conn    *conn
	route   *route
	replies chan []byte // nil says that the route has closed
}

// Dial implements backbone.Bus. It waits while a cut or a pause hides the member.
func (a access) Dial(ctx context.Context, address string) (backbone.BusRoute, error) {
	k := &asker{replies: make(chan []byte, maxReplies)}
	k.conn = a.newConn(backbone.Subscriber{Class: backbone.Beats, Receive: k.receive, RouteLost: func(string) { k.receive(nil) }})
	for {
		if err := k.connect(address); err != nil {
			return nil, err
		}
		if k.route != nil {
			go k.conn.run()
			return k, nil
		}
		if err := base.Sleep(ctx, checkEvery); err != nil {
			return nil, err
		}
	}
}

// connect sets k.route if the member can be reached.
func (k *asker) connect(address string) error {
	b := k.conn.bus
	b.mu.Lock()
	defer b.mu.Unlock()
	i := slices.IndexFunc(b.members, func(c *conn) bool { return c.Class == backbone.Beats && c.Address == address })
	if i < 0 {
		return syscall.ECONNREFUSED
	}
	if k.conn.reaches(b.members[i]) {
		b.asks++
		k.conn.Subject = "replies." + strconv.Itoa(b.asks)
		k.route = openRoute(k.conn, b.members[i])
	}
	return nil
}

func (k *asker) receive(reply []byte) {
	select {
	case k.replies <- reply:
	default:
	}
}

func (k *asker) Request(subject string, request []byte) error {
	member := k.route.to
	if member.RequestSubject != subject {
		return errors.New("it accepts no join requests")
	}
	own := bytes.Clone(request)
	member.bus.mu.Lock()
	defer member.bus.mu.Unlock()
	k.route.send(func() { member.Request(k.conn.Subject, own) })
	return nil
}

func (k *asker) Reply(ctx context.Context) ([]byte, error) {
	select {
	case reply := <-k.replies:
		if reply == nil {
			return nil, io.EOF
		}
		return reply, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (k *asker) Close() error {
	k.conn.Close()
	return nil
}
