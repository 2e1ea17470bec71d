package beside

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestADeletionThatFailsBothConditionsNamesTheMessages(t *testing.T) {
	a := start(t)
	_, ch := systemtest.Connect(t, a.amqp)
	_, err := ch.QueueDeclare("q", true, false, false, false, nil)
	a.must(err)
	a.publish("q", "unacked", "ready")
	a.must(ch.Qos(1, 0, false))
	deliveries, err := ch.Consume("q", "", false, false, false, false, nil)
	a.must(err)
	<-deliveries
	_, err = ch.QueueDelete("q", true, true, false)
	if err == nil {
		t.Fatal("the queue is deleted, want a refusal")
	}
	testsupport.ExpectText(t, "the refusal", err.Error(), "queue 'q' in vhost '/' not empty")
}
