package beside

import (
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// The parts share one broker, because RabbitMQ is slow to start.
func TestAnswersFollowTheBrokersState(t *testing.T) {
	a := start(t)
	for name, check := range map[string]func(starter){
		"single active consumer": starter.checkActiveConsumer, "transaction": starter.checkUncommitted,
		"delivery limit": starter.checkShownLimit, "logins": starter.checkLoginAttempts, "features": starter.checkFeatures,
	} {
		t.Run(name, func(t *testing.T) { check(asked{t, a.url, a.amqp}.starter()) })
	}
}

func (s starter) checkActiveConsumer() {
	s.queue("single", lasting, amqp091.Table{"x-single-active-consumer": true})
	for _, tag := range []string{"first", "second"} {
		_, err := s.ch.Consume("single", tag, false, false, false, false, nil)
		s.must(err)
	}
	s.awaitSelection("consumers", `#(consumer_tag=="first").[active,activity_status]`, `[true,"single_active"]`)
	s.awaitSelection("consumers", `#(consumer_tag=="second").[active,activity_status]`, `[false,"waiting"]`)
	s.must(s.ch.Cancel("first", false))
	s.awaitSelection("queues/%2f/single", `consumer_details.#.[consumer_tag,active,activity_status]`, `[["second",true,"single_active"]]`)
	s.awaitSelection("queues/%2f/single", "[single_active_consumer_tag,exclusive_consumer_tag]", `["second",null]`)

	s.queue("sole", lasting, nil)
	_, _, err := s.ch.Get("sole", true)
	s.must(err)
	_, err = s.ch.Consume("sole", "only", false, true, false, false, nil)
	s.must(err)
	s.awaitSelection("queues/%2f/sole", "[single_active_consumer_tag,exclusive_consumer_tag,message_stats.get_empty]", `[null,"only",1]`)
}

func (s starter) checkUncommitted() {
	const counts = "#(transactional==true).[messages_uncommitted,acks_uncommitted]"
	s.queue("tx", lasting, nil)
	s.send("", "tx")
	deliveries := s.consume("tx", nil)
	s.must(s.ch.Tx())
	s.must(s.receive(deliveries).Ack(false))
	s.send("", "nowhere")
	s.send("", "nowhere")
	s.awaitSelection("channels", counts, "[2,1]")
	s.must(s.ch.TxCommit())
	s.awaitSelection("channels", counts, "[0,0]")
}

func (s starter) checkShownLimit() {
	if *onRabbitMQ && !onRabbitMQ4() {
		s.Skip("the field came with RabbitMQ 4")
	}
	s.put("limited", "limited", `"delivery-limit":7`)
	for queue, c := range map[string]struct{ arguments, want string }{
		"limited": {"", "7"}, "limited-more": {`,"x-delivery-limit":0`, "0"}, "endless": {`,"x-delivery-limit":-1`, `"unlimited"`},
	} {
		s.declare(queue, `"x-queue-type":"quorum"`+c.arguments)
		s.awaitSelection("queues/%2f/"+queue, "[delivery_limit,online.#]", "["+c.want+",1]")
	}
}

func (s starter) checkLoginAttempts() {
	path := "auth/attempts/" + s.read(s.asGuest(), "overview").Get("node").Str
	if _, err := amqp091.Dial(strings.Replace(s.amqp, ":guest@", ":wrong@", 1)); err == nil {
		s.Fatal("a wrong password was accepted")
	}
	s.awaitSelection(path, `#(protocol=="amqp091").auth_attempts_failed`, "1")
	counts := s.read(s.asGuest(), path).Get(`#(protocol=="amqp091")`)
	if good := counts.Get("auth_attempts_succeeded").Int(); good < 1 || counts.Get("auth_attempts").Int() != good+1 {
		s.Errorf("got %s, want some good logins, and one more attempt", counts.Raw)
	}
}

func (s starter) checkFeatures() {
	s.expect("PUT", "feature-flags/quorum_queue/enable", "{}", 204, "")
	s.expect("PUT", "feature-flags/no_such_flag/enable", "{}", 400, "")
	s.must(s.checkFields("feature-flags", "0.name:s 0.state:s 0.stability:s 0.provided_by:s 0.desc:s 0.doc_url:s"))
	s.awaitSelection("nodes", `0.enabled_plugins.#(=="rabbitmq_management")`, `"rabbitmq_management"`)
	s.awaitSelection("nodes", `0.enabled_plugins.#(=="rabbitmq_mqtt")#`, `[]`)
	if !*onRabbitMQ || onRabbitMQ4() {
		s.awaitSelection("overview", "[default_queue_type,is_op_policy_updating_enabled,enable_queue_totals]", `["classic",true,false]`)
		s.read(s.userWith("management"), "deprecated-features/used")
	}
}
