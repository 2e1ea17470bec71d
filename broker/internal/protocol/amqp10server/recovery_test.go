package amqp10server

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

func TestOnlyAFailureThatMayPassMakesClientsReconnect(t *testing.T) {
	if f := faultOf(amqp.InternalError("no leader")); f.scope != ofConnection || f.condition != "amqp:connection:forced" {
		t.Errorf("got %v, want the connection's end with connection:forced", f)
	}
	if f := faultOf(amqp.InternalError("damaged").OfKind(amqp.KindStreamDamaged)); f.condition != "amqp:internal-error" {
		t.Errorf("got %v, want internal-error", f)
	}
}
