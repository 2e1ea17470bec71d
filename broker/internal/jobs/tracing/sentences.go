package tracing

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/traces"
)

// The broker may withhold a message from a client, for example one that is too large for an MQTT client. It then
// rejects the message itself, and the queue records an ordinary rejection. A story shows the reason wasWithheld
// instead, so that it doesn't blame the client.
const wasWithheld traces.Reason = "withheld"

// tell turns a path into its story. All names in sentences are quoted, so they hold no control characters.
func tell(p *path, viewer *rights, exists func(queue string) bool) apitypes.Story {
	first := p.steps[0]
	story := apitypes.Story{
		MessageID: first.MessageID, Exchange: first.Exchange, RoutingKey: first.RoutingKey, Size: first.Size,
		CorrelationID: first.CorrelationID, TraceID: string(traces.TraceID([]byte(first.Parent))),
		Headers: map[string]string{}, Payload: p.bundle.body, Notes: notesOf(p, viewer, exists),
	}
	for name, value := range first.allHeaders() {
		story.Headers[string(name)] = string(value)
	}
	for i, r := range p.steps {
		step := r.Step
		if i > 0 && p.steps[i-1].Kind == traces.Withheld && r.isRemoval() && r.Reason == traces.WasRejected {
			step.Reason = wasWithheld
		}
		if !viewer.Owns(step.User) { // The viewer may not see this user's connections.
			step.Connection = ""
		}
		story.Steps = append(story.Steps, apitypes.StoryStep{
			Position: r.position, Time: step.Time, Broker: step.Broker, Kind: string(step.Kind), Reason: string(step.Reason),
			Queue: step.Queue, Queues: step.Queues, User: step.User, Connection: step.Connection, Consumer: step.Consumer,
			Text: sentence(&step, p.steps[:i]),
		})
	}
	return story
}

// notesOf returns the remarks under a story: where the message may still be, and which steps the story lacks.
func notesOf(p *path, viewer *rights, exists func(queue string) bool) (notes []string) {
	var waiting, gone, hidden []string
	for _, queue := range p.open { // the queues that the message has entered, but not left
		switch {
		case !viewer.mayReadQueue(queue):
			hidden = append(hidden, queue)
		case exists(queue):
			waiting = append(waiting, queue)
		default:
			gone = append(gone, queue)
		}
	}
	if len(waiting) > 0 {
		notes = append(notes, fmt.Sprintf("It was last seen in %s.", named("queue", waiting, 0)))
	}
	if len(p.doubtful) > 0 {
		notes = append(notes, fmt.Sprintf("The publish has failed, but %s may hold the message.", named("queue", p.doubtful, 0)))
	}
	if slices.ContainsFunc(p.steps, func(r *record) bool { return r.MoreQueues > 0 }) {
		notes = append(notes, fmt.Sprintf("This story follows only %d queues of a route. The others may still hold the message.", traces.MaxNames))
	}
	if len(gone) > 0 {
		notes = append(notes, fmt.Sprintf("It was last seen in the deleted %s.", named("queue", gone, 0)))
	}
	if len(hidden) > 0 {
		notes = append(notes, fmt.Sprintf("You may not read %s, so the steps there are left out.", named("queue", hidden, 0)))
	}
	if p.steps[0].Queue != "" { // A publish is a step without a queue.
		notes = append(notes, "Its publish is not among the steps that were found.")
	}
	if p.hasEqual {
		notes = append(notes, "Other messages are equal to this one, so their steps may be mixed up. They are copies from retries, or lack unique message ids.")
	}
	if p.bundle.omitted > 0 {
		notes = append(notes, fmt.Sprintf("This message and equal ones have more steps: %d are left out. Search by time to see them.", p.bundle.omitted))
	}
	return notes
}

// sentence describes a step that follows the earlier ones.
func sentence(s *traces.Step, earlier []*record) string {
	switch s.Kind {
	case traces.Published:
		return fmt.Sprintf("%s published it to %s. It was routed to %s%s.", client("User", s), route(s), named("queue", s.Queues, s.MoreQueues), because(s))
	case traces.Unroutable:
		return fmt.Sprintf("%s published it to %s. %s.", client("User", s), route(s), noRoute(s))
	case traces.Refused:
		if s.Queue != "" {
			return fmt.Sprintf("Queue %q refused it%s.", s.Queue, because(s))
		}
		return fmt.Sprintf("The publish by %s to %s was not accepted%s.", client("user", s), route(s), because(s))
	case traces.Delivered:
		return delivery(s, earlier)
	case traces.Acked:
		if s.Reason == traces.NoAck {
			return fmt.Sprintf("Queue %q counted it as done, because the consumer sends no acks.", s.Queue)
		}
		return fmt.Sprintf("User %q acked it in queue %q.", s.User, s.Queue)
	case traces.Requeued:
		return fmt.Sprintf("It went back into queue %q%s.", s.Queue, because(s))
	case traces.Rejected:
		return fmt.Sprintf("User %q rejected it in queue %q.", s.User, s.Queue)
	case traces.DeadLettered:
		return fmt.Sprintf("Queue %q dead-lettered it%s. It went through %s to %s.", s.Queue, because(s), route(s), named("queue", s.Queues, s.MoreQueues))
	case traces.Withheld:
		return fmt.Sprintf("The broker took it from queue %q, and withheld it from %s, because %s.", s.Queue, client("user", s), s.Detail)
	case traces.WasMoved:
		return move(s)
	case traces.Discarded:
		return fmt.Sprintf("Queue %q discarded it%s.", s.Queue, because(s))
	}
	return fmt.Sprintf("It was %s%s.", s.Kind, because(s)) // A later release may know more kinds.
}

func move(s *traces.Step) string {
	who := "An operator"
	if s.User != "" {
		who = fmt.Sprintf("User %q", s.User)
	}
	if len(s.Queues) == 0 { // Release 0.5.0 has recorded the step.
		return fmt.Sprintf("%s moved it out of queue %q.", who, s.Queue)
	}
	return fmt.Sprintf("%s moved it from queue %q to queue %q.", who, s.Queue, s.Queues[0])
}

// delivery says "again" only after an earlier delivery. The redelivered flag doesn't prove one: a new leader also sets it
// on messages that the former leader may have delivered.
func delivery(s *traces.Step, earlier []*record) string {
	to := client("user", s)
	if s.Consumer != "" {
		to = fmt.Sprintf("consumer %q of %s", s.Consumer, to)
	}
	deliveredIt := func(r *record) bool { return r.Kind == traces.Delivered && r.Queue == s.Queue && r.Number == s.Number }
	switch {
	case !s.Redelivered:
		return fmt.Sprintf("Queue %q delivered it to %s.", s.Queue, to)
	case slices.ContainsFunc(earlier, deliveredIt):
		return fmt.Sprintf("Queue %q delivered it again to %s.", s.Queue, to)
	}
	return fmt.Sprintf("Queue %q delivered it to %s. It had the redelivered flag, but the trace shows no earlier delivery.", s.Queue, to)
}

func noRoute(s *traces.Step) string {
	cause := "It matched no binding"
	if s.Exchange == "" {
		cause = "No queue has that name"
	}
	if s.Reason == traces.Retained {
		return cause + ", so it only changed its topic's retained value"
	}
	if s.Reason == traces.InHistory {
		return cause + ", so only the exchange's recent history keeps it, for queues that are bound later"
	}
	if s.Reason == traces.Returned {
		return cause + ", so it was returned to the publisher"
	}
	return cause + ", so it was dropped"
}

func client(noun string, s *traces.Step) string {
	details := s.Protocol
	if s.Client != "" {
		details += fmt.Sprintf(", client %q", s.Client)
	}
	// A connection's name is "client address -> broker address".
	if from, _, _ := strings.Cut(s.Connection, " -> "); from != "" {
		details += ", from " + from
	}
	return fmt.Sprintf("%s %q (%s)", noun, s.User, details)
}

func route(s *traces.Step) string {
	text := fmt.Sprintf("exchange %q", s.Exchange)
	if s.Exchange == "" {
		text = "the default exchange"
	}
	if len(s.Exchanges) > 0 {
		text += " (and on to " + named("exchange", s.Exchanges, 0) + ")"
	}
	return fmt.Sprintf("%s with the key %q", text, s.RoutingKey)
}

// named returns a phrase such as `queues "a", "b" and 3 more`. The parameter "more" counts further names that the
// list lacks.
func named(noun string, names []string, more int) string {
	const most = 10
	if len(names) == 0 {
		return "no " + noun
	}
	var words []string
	for _, name := range names[:min(len(names), most)] {
		words = append(words, strconv.Quote(name))
	}
	if rest := more + len(names) - len(words); rest > 0 {
		words = append(words, fmt.Sprint(rest, " more"))
	}
	last := len(words) - 1
	if last == 0 {
		return noun + " " + words[0]
	}
	return noun + "s " + strings.Join(words[:last], ", ") + " and " + words[last]
}

func because(s *traces.Step) (text string) {
	causes := map[traces.Reason]string{
		traces.QueueFull:         "the queue was full",
		traces.Failed:            "of an error",
		traces.RolledBack:        "its transaction was rolled back",
		traces.ByConsumer:        "the consumer requeued it",
		traces.ChannelClosed:     "the consumer's channel closed",
		traces.RightRevoked:      "the consumer has lost its right to read",
		traces.ConsumerTimeout:   "the consumer did not answer in time",
		traces.BrokerLost:        "the consumer's broker was lost",
		traces.WasRejected:       "it was rejected",
		traces.Expired:           "it had expired",
		traces.OverLengthLimit:   "the queue was over its length limit",
		traces.OverDeliveryLimit: "it had reached the delivery limit",
		traces.Duplicate:         "it was a duplicate",
		wasWithheld:              "it was withheld",
		traces.Cancelled:         "an operator cancelled its delay",
		traces.Purged:            "the queue was purged, or an operator deleted this message",
		traces.QueueDeleted:      "the queue was deleted",
	}
	if s.Reason != "" {
		text = ", because " + cmp.Or(causes[s.Reason], "of "+string(s.Reason))
	}
	if s.Detail != "" {
		text += " (" + s.Detail + ")"
	}
	return text
}
