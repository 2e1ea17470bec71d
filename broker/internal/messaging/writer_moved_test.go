package messaging

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/mirrormq/mirrormq/broker/internal/brokertest/fakes"
	"github.com/mirrormq/mirrormq/internal/host/slots"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/log"
)

// vacatedBodies lacks the bodies of group 1.
type vacatedBodies struct{ fakes.NamedBodies }

func (b vacatedBodies) Content(g entry.GroupID, ref entry.Ref) (entry.Content, error) {
	if g == 1 {
		return entry.Content{}, log.ErrNotFound
	}
	return b.NamedBodies.Content(g, ref)
}

// locatingGroup finds each message in entry 77 of group 2.
type locatingGroup struct{ *servingGroup }

func (locatingGroup) Locate(context.Context, entry.QueueID, entry.MessageID) (entry.GroupID, entry.Ref, bool) {
	return 2, entry.Ref{Index: 77}, true
}

// A delivery may wait for a slow client until the old group has dropped its body.
func TestAWaitingDeliveryFindsItsBodyInTheNewGroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		u := newMovingQueue(t)
		c := u.ch.conn
		c.service.config.Bodies = func(context.Context, *slots.Slot) Bodies { return vacatedBodies{} }
		c.submitter.buffer(1).group = locatingGroup{&u.groups[1]}
		testsupport.Must(t, u.ch.Consume(t.Context(), ConsumerSpec{Queue: "q"}, func(string) {}))
		u.ch.Await()
		defer c.supervisor.stop()
		if got := string(u.deliver(1).Body); got != "77" {
			t.Errorf("the client gets the body %q, want the one from entry 77 of the new group", got)
		}
	})
}
