package beside

import (
	"context"
	"fmt"
	"strings"
	"testing"

	azure "github.com/Azure/go-amqp"

	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

func TestAMQP10Answers(t *testing.T) {
	a := start(t)
	if *onRabbitMQ && !onRabbitMQ4() {
		testsupport.Impossible(t, "the test holds the answers of RabbitMQ 4")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 3*wait.Patience)
	defer cancel()
	a.expectReturnsAnnotated(ctx)
	a.expectDynamicQueues(ctx)
	java := map[string]any{"product": "RabbitMQ", "platform": "Java"}
	if conn, err := azure.Dial(ctx, a.amqp, &azure.ConnOptions{HostName: "vhost:missing", Properties: java}); err == nil {
		conn.Close()
		t.Error("the client has connected to a missing vhost, want an error")
	}
}

func (a asked) session10(ctx context.Context, vhost string) *azure.Session {
	conn, err := azure.Dial(ctx, a.amqp, &azure.ConnOptions{HostName: "vhost:" + vhost, ContainerID: "app"})
	a.must(err)
	a.Cleanup(func() { conn.Close() })
	session, err := conn.NewSession(ctx, nil)
	a.must(err)
	return session
}

func (a asked) expectReturnsAnnotated(ctx context.Context) {
	for from, to := range map[string]string{"work": "dead", "dead": "none"} {
		const queue = `{"durable":true,"arguments":{"x-queue-type":"quorum","x-dead-letter-exchange":"","x-dead-letter-routing-key":%q}}`
		a.expect("PUT", "queues/%2f/"+from, fmt.Sprintf(queue, to), 201, "")
	}
	session := a.session10(ctx, "/")
	sender, err := session.NewSender(ctx, "/queues/work", nil)
	a.must(err)
	a.must(sender.Send(ctx, &azure.Message{Value: "v", Annotations: azure.Annotations{"x-a": "sent"}}, nil))
	work, err := session.NewReceiver(ctx, "/queues/work", nil)
	a.must(err)
	dead, err := session.NewReceiver(ctx, "/queues/dead", nil)
	a.must(err)
	next := func(r *azure.Receiver, want string) *azure.Message {
		a.Helper()
		m, err := r.Receive(ctx, nil)
		a.must(err)
		got := fmt.Sprintf("first:%t failures:%d returns:%v a:%v b:%v",
			m.Header.FirstAcquirer, m.Header.DeliveryCount, m.Annotations["x-delivery-count"], m.Annotations["x-a"], m.Annotations["x-b"])
		if got != want {
			a.Errorf("got %s, want %s", got, want)
		}
		return m
	}
	m := next(work, "first:true failures:0 returns:<nil> a:sent b:<nil>")
	a.must(work.ReleaseMessage(ctx, m))
	m = next(work, "first:false failures:0 returns:1 a:sent b:<nil>")
	a.must(work.ModifyMessage(ctx, m, &azure.ModifyMessageOptions{Annotations: azure.Annotations{"x-a": 1, "x-b": 1}}))
	m = next(work, "first:false failures:0 returns:2 a:1 b:1")
	a.must(work.ModifyMessage(ctx, m, &azure.ModifyMessageOptions{DeliveryFailed: true, UndeliverableHere: true, Annotations: azure.Annotations{"x-b": 2}}))
	returns := "<nil>"
	if *onRabbitMQ {
		returns = "1" // RabbitMQ shows the failures until the first return.
	}
	m = next(dead, "first:false failures:1 returns:"+returns+" a:1 b:2")
	a.must(dead.ModifyMessage(ctx, m, &azure.ModifyMessageOptions{DeliveryFailed: true}))
	next(dead, "first:false failures:2 returns:1 a:1 b:2")
}

func (a asked) expectDynamicQueues(ctx context.Context) {
	a.expect("PUT", "vhosts/narrow", "", 201, "")
	a.become("PUT", "permissions/narrow/guest", `{"configure":"^amq.dyn-app-","write":"^amq.default$","read":"^amq.dyn-app-"}`, 204, "")
	session := a.session10(ctx, "narrow")
	receiver, err := session.NewReceiver(ctx, "", &azure.ReceiverOptions{Name: "link", DynamicAddress: true, SourceCapabilities: []string{"temporary-queue"}, SourceExpiryPolicy: azure.ExpiryPolicyLinkDetach})
	a.must(err)
	if want := "/queues/amq.dyn-app-link-"; !strings.HasPrefix(receiver.Address(), want) {
		a.Errorf("got the address %s, want %s…", receiver.Address(), want)
	}
}
