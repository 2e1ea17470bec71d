package messaging

import (
	"testing"
	"testing/synctest"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

func TestASkippedBrokerConfirmsOnlyAnUnchangedRoute(t *testing.T) {
	for what, c := range map[string]struct {
		exchange string
		missed   func(*lateBroker)
		isSame   bool
	}{
		"another exchange has changed": {"first", func(b *lateBroker) { b.bind("second", "new") }, true},
		"no header's binding is new":   {"headers", func(b *lateBroker) { b.bind("second", "new") }, true},
		"a header's binding is new":    {"headers", func(b *lateBroker) { b.bind("headers", "new") }, false},
		"a queue was bound":            {"first", func(b *lateBroker) { b.bind("first", "new") }, false},
		"a queue was unbound":          {"first", func(b *lateBroker) { b.unbind("first", "a") }, false},
		"the exchange was deleted":     {"first", func(b *lateBroker) { b.change(topology.AppendDeleteExchange(nil, "/", "first", false), nil) }, false},
		"a queue was swapped": {"first", func(b *lateBroker) {
			b.unbind("first", "a")
			b.bind("first", "new")
		}, false},
		"headers now decide too": {"first", func(b *lateBroker) {
			b.declareExchange("further", "headers")
			b.bindHeader("further", "new")
			b.change(topology.AppendBind(nil, &topology.Binding{Vhost: "/", Source: "first", Destination: "further", ToExchange: true}))
		}, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			b := newLateBroker(t, (*Channel).EnableConfirms)
			b.publish(c.exchange, "")
			c.missed(b)
			b.noticeSkip()
			b.expect(what, c.isSame)
		})
	}
}

func TestEachRouteOfATransactionIsChecked(t *testing.T) {
	for changed, isSame := range map[string]bool{"first": false, "second": false, "empty": true} {
		synctest.Test(t, func(t *testing.T) {
			b := newLateBroker(t, (*Channel).EnableTransactions)
			b.publish("first", "")
			b.publish("second", "")
			b.beginCommit()
			b.bind(changed, "new")
			b.noticeSkip()
			b.expect("the exchange "+changed+" has a new queue", isSame)
		})
	}
}

func TestASkipBetweenThePublishesOfATransactionIsNoticed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newLateBroker(t, (*Channel).EnableTransactions)
		b.publish("first", "")
		b.bind("first", "new")
		b.noticeSkip()
		b.admit(2)
		b.publish("second", "")
		b.beginCommit()
		b.vouch()
		b.expect("the first publish has missed a queue", false)
	})
}

func TestNoPublishIsConfirmedWithoutItsProof(t *testing.T) {
	for _, isProved := range []bool{false, true} {
		for _, exchange := range []string{"first", "empty"} {
			synctest.Test(t, func(t *testing.T) {
				b := newLateBroker(t, (*Channel).EnableConfirms)
				b.publish(exchange, "")
				if isProved {
					b.vouch()
				}
				b.expect("a publish to "+exchange+" has waited for its proof", isProved)
			})
		}
	}
}

func TestAPublishFailsIfItsWaitForTheTopologyDoes(t *testing.T) {
	for _, isTransaction := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			mode := (*Channel).EnableConfirms
			if isTransaction {
				mode = (*Channel).EnableTransactions
			}
			b := newLateBroker(t, mode)
			b.admit(0)
			b.begin("first", "")
			b.finish()
			if isTransaction && b.ch.Commit(t.Context(), func() { b.commit.Store(true) }) != nil {
				return // A refusal at once is right too.
			}
			b.expect("the broker has not caught up", false)
		})
	}
}

func TestAMessageForALostQueueIsConfirmedOnlyAfterARefresh(t *testing.T) {
	for _, isRefreshed := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			b := newLateBroker(t, (*Channel).EnableConfirms)
			b.group.lacksQueue = true
			b.publish("", "a")
			if isRefreshed {
				close(b.current)
			}
			b.expect("the group has lost the queue", isRefreshed)
		})
	}
}

func TestANameInMemoryNeedsARefresh(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newLateBroker(t, (*Channel).EnableConfirms)
		b.declareQueue("memory", 9, entry.Volatile)
		b.publish("", "memory")
		b.expect("another queue may have the name", false)
	})
}

func TestALateBrokerWaitsForAnExchangeThatItLacks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newLateBroker(t, (*Channel).EnableConfirms)
		b.publish("late", "")
		b.declareExchange("late", "fanout")
		close(b.current)
		b.vouch()
		b.expect("the exchange has arrived", true)
	})
}

// A proof covers the topology at its own beginning, which follows the publish's first frame.
func TestAPublishIsRoutedAgainAfterItsProofHasBegun(t *testing.T) {
	for _, waits := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			b := newLateBroker(t, (*Channel).EnableConfirms)
			b.begin("first", "")
			if waits {
				b.admit(0)
				go b.finish()
				synctest.Wait()
			}
			b.change(topology.AppendDeleteQueue(nil, "/", "new", 3), nil)
			b.declareQueue("new", 4, 2)
			b.bind("first", "new")
			if waits {
				b.noticeSkip()
			} else {
				b.finish()
				b.vouch()
			}
			b.expect("the broker has caught up", true)
			if n := b.group.taken.Load(); n != 2 {
				t.Errorf("BROKEN PROMISE: the message has reached %d groups, want also that of the new queue", n)
			}
		})
	}
}

func TestOnlyAPublishThatCanBeRepeatedGoesAheadOfItsProof(t *testing.T) {
	for what, c := range map[string]struct {
		prepare   func(*lateBroker)
		goesAhead bool
	}{
		"a usual publish":           {func(*lateBroker) {}, true},
		"one without an admission":  {func(b *lateBroker) { b.admit(0) }, false},
		"one of the broker itself":  {func(b *lateBroker) { b.ch.conn.verifier.InProcess = true }, false},
		"one of a tracked producer": {func(b *lateBroker) { b.ch.conn.clientID = "device" }, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			b := newLateBroker(t, (*Channel).EnableConfirms)
			c.prepare(b)
			b.begin("first", "")
			b.ch.Publisher.incoming.Options.Sequence = 1
			testsupport.Must(t, b.ch.conn.verifier.Complete(&b.ch.Publisher.incoming.Publish, nil, amqp.RawProperties{0, 0}, true))
			if goesAhead := b.ch.Publisher.incoming.Unproved.IsAhead(); goesAhead != c.goesAhead {
				t.Errorf("%s goes ahead: %v, want %v", what, goesAhead, c.goesAhead)
			}
		})
	}
}

// Clients that declare temporary queues change the topology thousands of times a minute.
func TestRoutingAfterTopologyChangeTakesNoServerLock(t *testing.T) {
	u := newMovingQueue(t)
	c := u.ch.conn
	c.service.connections.mu.Lock() // A publish that needs this lock would deadlock.
	defer c.service.connections.mu.Unlock()
	for _, change := range []func(){func() {}, u.move} {
		change()
		if r, err := c.router.Find(nil, []byte("q")); err != nil || r.Counts == nil {
			t.Fatalf("Find returned %v, %v; want a route with counts", r, err)
		}
	}
}
