package backbone

import (
	"errors"
	"sync"
	"testing"
	"time"
)

var errRefused = errors.New("refused")

// refusing is a natsConn whose publishes all fail, as after a lost connection.
type refusing struct{}

func (refusing) publish(item) error { return errRefused }
func (refusing) flush() error       { return nil }
func (refusing) close()             {}

// A sender may hold a lock that its LaneBroken handler needs, so the handler must run on another
// goroutine.
func TestLaneBrokenIsNotCalledOnTheSendersGoroutine(t *testing.T) {
	var held sync.Mutex
	r := newRecorder()
	r.watch = func(happening) {
		held.Lock()
		defer held.Unlock()
	}
	b := newBackbone(Config{
		Name: "b1", Peers: map[string]string{"b1": "", "b2": ""}, HoldBroken: []Class{Gateway}, Handler: r,
	}.withDefaults())
	r.b = b
	c := b.conns[Gateway]
	c.bus = refusing{}
	b.epochs[1].Store(7)
	c.out.up(1, 7)
	c.out.ack(1, 7, control{generation: c.out.mu.generation}, time.Now())
	go c.w.run()
	defer c.w.close()

	held.Lock()
	err := b.SendLane(Gateway, []string{"b2"}, []byte("lost"))
	held.Unlock()
	if err != nil {
		t.Fatal(err)
	}
	r.awaitCount(t, "broken", "b2", 1)
	if err := b.SendLane(Gateway, []string{"b2"}, nil); !errors.Is(err, ErrHeld) {
		t.Errorf("SendLane on a broken link returned %v, want ErrHeld", err)
	}
}
