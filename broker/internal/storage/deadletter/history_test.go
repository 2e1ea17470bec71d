package deadletter_test

import (
	"testing"
	"testing/synctest"

	"github.com/mirrormq/mirrormq/broker/internal/storage/deadletter"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

func TestADeadLetterInAHistoryIsSettledOnceTheNewBindingsHaveIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var entrants []topology.Entrant
		var copied func(error)
		u := newWorkerTest(t, 1, func(_ *workerTest, c *deadletter.Config) {
			c.CopyToMissed = func(list []topology.Entrant, done func(error)) { entrants, copied = list, done }
		})
		u.worker.TopologyReady()
		bind := func(queue string) {
			u.declare(1, queue, nil)
			u.change(topology.AppendBind(nil, &topology.Binding{Vhost: "/", Source: "news", Destination: queue}))
		}
		news := &topology.Exchange{Vhost: "/", Name: "news", Kind: topology.RecentHistoryKind}
		u.change(topology.AppendDeclareExchange(nil, news))
		history := u.declare(1, news.HistoryQueue().Name, news.HistoryQueue().Arguments)
		bind("early")
		source := u.declare(1, "source", amqp.Table{"x-dead-letter-exchange": "news"})

		u.reject(source)
		synctest.Wait()
		u.expect(1, history, 1, 0)
		u.expect(1, source, 0, 1)
		if len(entrants) != 1 {
			t.Fatalf("%d dead letters look for new bindings, want 1", len(entrants))
		}
		bind("late")
		u.View(func(s *topology.State) {
			if missed, _ := entrants[0].Missed(s, nil); len(missed) != 1 || missed[0].Name != "late" {
				t.Errorf("the dead letter has missed %v, want only the queue late", missed)
			}
		})
		copied(nil)
		synctest.Wait()
		u.expect(1, source, 0, 0)
	})
}
