package messaging

import (
	"fmt"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/brokertest/fakes"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// failingBodies can read no body.
type failingBodies struct {
	fakes.NamedBodies
	err error
}

func (b failingBodies) Content(entry.GroupID, entry.Ref) (entry.Content, error) {
	return entry.Content{}, b.err
}

// codePeer writes the code with which its connection closes.
type codePeer struct{ textPeer }

func (codePeer) AppendClose(dst []byte, e *amqp.Error) []byte { return word(dst, "%d", e.Code) }

// The code 541 tells an operator to replace the broker, or to restore a backup.
func TestACopyThatLagsIsNotReportedAsDamaged(t *testing.T) {
	for want, err := range map[string]error{
		"320": fmt.Errorf("entry 1: %w", gateway.ErrBodyUnavailable),
		"541": entry.ErrContent,
	} {
		u := newWriterUnderTest(t)
		u.conn.life.peer = codePeer{}
		u.bodies = failingBodies{err: err}
		u.put(u.a, 1)
		testsupport.Must(t, u.write(u.take()))
		u.expect(want)
	}
}
