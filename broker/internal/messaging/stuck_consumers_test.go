package messaging

import (
	"slices"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/topology"
)

func TestOnlyAConsumerThatStopsSettlingIsStuck(t *testing.T) {
	every := func(n int) func(int) bool { return func(second int) bool { return second%n == 0 } }
	for _, c := range []struct {
		name        string
		acks        func(second int) bool
		leaks       bool // the consumer never settles its first message
		first, last int  // the seconds in which the consumer is stuck; 0 for never
	}{
		{name: "a fast worker", acks: every(5)},
		{name: "a slow but steady worker", acks: every(110)},
		{name: "a worker that keeps one message and acks the others", acks: every(5), leaks: true},
		{name: "a very slow worker is stuck only during its first message", acks: every(600), first: 125, last: 595},
		{name: "a worker that never acks", acks: func(int) bool { return false }, first: 125, last: 3600},
		{name: "a worker that hangs and recovers", acks: func(s int) bool { return s <= 100 || s >= 400 }, first: 220, last: 395},
		{name: "a slow worker that hangs", acks: func(s int) bool { return s <= 200 && s%100 == 0 }, first: 485, last: 3600},
	} {
		var u unacked
		from, first, last := new(channelQueue), 0, 0
		if c.leaks {
			u.add(from, 1, 1)
		}
		tag := u.add(from, 2, 1)
		for second := 5; second <= 3600; second += 5 {
			if c.acks(second) {
				u.take(tag)
				tag = u.add(from, 2, 1)
			}
			if len(u.stuck(time.Unix(int64(second), 0))) > 0 {
				last = second
				if first == 0 {
					first = second
				}
			}
		}
		if first != c.first || last != c.last {
			t.Errorf("%s: stuck from second %d to %d, want %d to %d", c.name, first, last, c.first, c.last)
		}
	}
}

func TestConsumersOfOneChannelAreJudgedApart(t *testing.T) {
	var u unacked
	stuck, idle, now := new(channelQueue), new(channelQueue), time.Unix(1000, 0)
	u.add(stuck, 1, 1)
	u.add(stuck, 2, 1)
	tag := u.add(idle, 3, 1)
	u.stuck(now)
	u.take(tag)
	u.skip() // A delivery without an ack.
	now = now.Add(time.Hour)
	u.add(idle, 4, 1) // An hour without messages is no pause.
	if got, want := u.stuck(now), (stuckConsumer{stuck, 2, time.Hour}); len(got) != 1 || got[0] != want {
		t.Errorf("the stuck consumers are %+v, want only %+v", got, want)
	}
}

func TestAStuckConsumerIsFoundBehindAnothersBacklog(t *testing.T) {
	var u unacked
	first, second, now := new(channelQueue), new(channelQueue), time.Unix(1000, 0)
	for range 3 * unackedChunk {
		u.add(first, 1, 1)
	}
	u.add(second, 2, 1)
	e, _ := u.take(1)
	u.restore(1, e) // A transaction is rolled back.
	u.stuck(now)
	want := []stuckConsumer{{first, 3 * unackedChunk, time.Hour}, {second, 1, time.Hour}}
	if got := u.stuck(now.Add(time.Hour)); !slices.Equal(got, want) {
		t.Errorf("the stuck consumers are %+v, want %+v", got, want)
	}
}

func TestAStuckConsumerIsNamedUnlessItMayHoldMessages(t *testing.T) {
	for _, c := range []struct {
		name    string
		timeout time.Duration
		link    bool
		want    int
	}{
		{name: "an ordinary consumer", want: 1},
		{name: "past half of its timeout", timeout: 15 * time.Minute, want: 1},
		{name: "within half of its timeout", timeout: 30 * time.Minute},
		{name: "a link", link: true},
	} {
		s, now := newTestService(topology.New(), nil), time.Unix(1000, 0)
		conn := newClient(s, nil)
		conn.name = "mailer"
		ch := testChannel(conn)
		from := &channelQueue{channel: ch, queue: &topology.Queue{Name: "q"}}
		ch.out.tags = map[string]*consumer{"worker": {tag: "worker", channelQueue: from}}
		conn.channels.add(ch)
		s.config.ConsumerTimeout, conn.isLink = c.timeout, c.link
		s.connections.add(conn)
		ch.unacked.add(from, 1, 1)
		s.stuckConsumers(now)
		got := s.stuckConsumers(now.Add(10 * time.Minute))
		if len(got) != c.want {
			t.Errorf("%s: the cases are %+v, want %d", c.name, got, c.want)
		}
		for _, one := range got {
			if one.Queue != "q" || one.ConsumerTag != "worker" || one.Channel.ConnectionName != "mailer" || one.Age != 600_000 {
				t.Errorf("%s: the case is %+v, want the consumer 'worker' of 'mailer', for 10 minutes in q", c.name, one)
			}
		}
	}
}
