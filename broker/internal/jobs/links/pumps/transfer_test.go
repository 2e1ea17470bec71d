package pumps

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"
)

// keyCheck doubts the messages with the key "doubtful", and can never take those with the key "unfit".
type keyCheck struct{}

func (keyCheck) mayRefuse(m *message) bool { return m.out.Key == "doubtful" }

func (keyCheck) unfit(m *message) string {
	if m.out.Key == "unfit" {
		return "too large"
	}
	return ""
}

// transferScript plays a driver's part, with a clock of its own. The tags of its messages count from 1.
type transferScript struct {
	*transfer
	now     time.Time
	queued  []*message // delivered, and not yet received
	lastTag uint64
}

// play applies one event, and returns what the transfer then asks for. An ack with "<=" covers older messages.
func (s *transferScript) play(event string) string {
	var did []string
	verb, rest, _ := strings.Cut(event, " ")
	words := strings.Fields(rest)
	switch verb {
	case "consume":
		credit, _ := s.planConsumer(s.rules.prefetch)
		s.consumerStarted(s.now)
		did = append(did, fmt.Sprint("credit ", credit))
	case "deliver": // The words are routing keys.
		for _, key := range words {
			s.lastTag++
			s.queued = append(s.queued, &message{tag: s.lastTag, out: Outgoing{Exchange: "x", Key: key}})
		}
	case "confirm":
		n, _ := strconv.Atoi(rest)
		s.confirm(n, s.now)
	case "answer": // The words are ack, nack or return, one for each message in flight.
		isConfirmed := make([]bool, len(words))
		for i, word := range words {
			isConfirmed[i] = word != "nack"
			s.flight.messages[i].returned = word == "return"
		}
		s.sortFlight(isConfirmed)
		if pause := s.backOff("no route", s.now); pause > 0 {
			did = append(did, "pause "+pause.String())
		}
	case "deny":
		s.sortFlight(make([]bool, len(s.flight.messages)))
		if m := s.blame(); m != nil {
			s.deny(m, m.exchangeRoute(), errors.New("no exchange"))
			did = append(did, fmt.Sprint("blame ", m.tag))
		}
	case "wait":
		d, _ := time.ParseDuration(rest)
		s.now = s.now.Add(d)
	case "stop":
		s.stop(s.now)
	case "end":
		s.consumerEnded()
	}
	return strings.Join(append(did, s.carryOut()...), ", ")
}

func (s *transferScript) carryOut() (did []string) {
	if widen := s.endTrial(false, s.now); widen != widenNot {
		did = append(did, map[widening]string{widenByOne: "widen by one", widenFully: "widen"}[widen])
	}
	if acks := s.dueAcks(s.now); len(acks) > 0 {
		for _, a := range acks {
			did = append(did, fmt.Sprint(map[bool]string{false: "ack ", true: "ack <="}[a.multiple], a.tag))
		}
		s.acksSent(s.now)
	}
	for batch := s.nextBatch(); len(batch) > 0; batch = s.nextBatch() {
		for _, m := range s.launch(batch, keyCheck{}) {
			m.forgetAnswer()
			m.confirm = new(answer)
			did = append(did, fmt.Sprint("publish ", m.tag))
		}
	}
	if s.effects.cancel {
		did = append(did, "cancel")
	}
	s.effects = effects{}
	if !s.isBusy() {
		did = append(did, map[intakeState]string{cancelled: "done", noConsumer: "lost"}[s.intake.state])
	}
	return did
}

func (s *transferScript) nextBatch() []*message {
	s.tick(s.now)
	room := s.room(keyCheck{})
	batch := s.takeRefused(room)
	if n := min(room, len(s.queued)); len(batch) == 0 && n > 0 {
		batch = s.queued[:n:n]
		s.queued = s.queued[n:]
		s.receive(batch)
	}
	return batch
}

func TestATransferDecides(t *testing.T) {
	plain := transferRules{prefetch: 10, cancelsInOrder: true}
	for _, c := range []struct {
		name   string
		rules  transferRules
		script string // each line has an event, a colon, and what must follow
	}{
		{"an ack follows only a confirm, and the window grows", plain, `
			consume: credit 10
			deliver a a a a a a: publish 1
			wait 1h:
			confirm 1: ack <=1, publish 2, publish 3
			confirm 1: ack <=2, publish 4, publish 5
			confirm 3: ack <=5, publish 6`},
		{"no ack covers a refused message, which goes first and in single file", plain, `
			consume: credit 10
			deliver a a a a a a a: publish 1
			confirm 1: ack <=1, publish 2, publish 3
			answer nack ack: pause 10ms, ack 3, publish 2
			answer nack: pause 20ms, publish 2
			confirm 1: ack <=2, publish 4
			wait 6s:
			confirm 1: ack <=4, publish 5, publish 6`},
		{"refused messages keep their order when the oldest is refused again", plain, `
			consume: credit 10
			deliver a a a a a: publish 1
			confirm 1: ack <=1, publish 2, publish 3
			confirm 1: ack <=2, publish 4, publish 5
			answer nack nack nack: pause 10ms, publish 3
			answer nack: pause 20ms, publish 3
			confirm 1: ack <=3, publish 4
			answer nack: pause 10ms, publish 4
			confirm 1: ack <=4, publish 5`},
		{"messages keep their order while a doubtful one holds them back", plain, `
			consume: credit 10
			deliver a a a a doubtful a a: publish 1
			confirm 1: ack <=1, publish 2, publish 3
			confirm 2: ack <=3, publish 4
			answer nack: pause 10ms, publish 4
			wait 6s:
			confirm 1: ack <=4, publish 5
			confirm 1: ack <=5, publish 6, publish 7`},
		{"a returned message holds up only its key, and no ack covers it", plain, `
			consume: credit 10
			deliver a a b: publish 1
			answer return: publish 3
			confirm 1: ack 3
			wait 3s: publish 1
			confirm 1: ack 1, publish 2
			confirm 1: ack 2
			deliver a: publish 4
			confirm 1: ack <=4`},
		{"an unfit message is neither published nor acked", plain, `
			consume: credit 10
			deliver unfit a: publish 2
			confirm 1: ack 2
			wait 1h:`},
		{"a doubtful message travels alone", plain, `
			consume: credit 10
			deliver a a doubtful a: publish 1
			confirm 1: ack <=1, publish 2
			confirm 1: ack <=2, publish 3
			confirm 1: ack <=3, publish 4`},
		{"only a message without isolation is blamed", plain, `
			consume: credit 10
			deliver a a a: publish 1
			deny: blame 1
			wait 3s: publish 1
			confirm 1: ack 1, publish 2, publish 3
			deny: publish 2, publish 3`},
		{"acks wait rather than invite a delivery beyond the limit", transferRules{prefetch: 2, limit: 3, cancelsInOrder: true}, `
			consume: credit 2
			deliver a a: publish 1
			confirm 1: ack <=1, publish 2
			confirm 1: cancel
			end: ack <=2, done
			consume: credit 1`},
		{"a stop waits for the deliveries that an ack has invited", transferRules{prefetch: 10}, `
			consume: credit 10
			deliver a: publish 1
			stop:
			confirm 1:
			wait 499ms:
			wait 1ms: cancel
			end: ack <=1, done`},
		{"a full prefetch ends that wait", transferRules{prefetch: 1}, `
			consume: credit 1
			stop:
			deliver a: publish 1, cancel
			end:
			confirm 1: ack <=1, done`},
		{"a quiet consumer is cancelled at once", transferRules{prefetch: 10}, `
			consume: credit 10
			deliver a: publish 1
			wait 1s:
			stop: cancel
			confirm 1: ack <=1
			end: done`},
		{"a cancelled consumer's routes are retried", transferRules{prefetch: 10, cancelsInOrder: true, outwaitsRoutes: true}, `
			consume: credit 10
			deliver a: publish 1
			answer return:
			stop: cancel
			end:
			wait 3s: publish 1
			confirm 1: ack 1, done`},
		{"a consumer that ends by itself is lost", plain, `
			consume: credit 10
			deliver a: publish 1
			end:
			confirm 1: ack <=1, lost`},
		{"a trial ends with the first stored message", transferRules{prefetch: 10, cautious: true}, `
			consume: credit 10
			deliver a: publish 1
			answer nack: pause 10ms, publish 1
			confirm 1: widen, ack <=1
			deliver a: publish 2
			confirm 1: ack <=2`},
	} {
		s := &transferScript{transfer: newTransfer(c.rules, false), now: time.Unix(1e9, 0)}
		for line := range strings.Lines(strings.TrimSpace(c.script)) {
			event, want, _ := strings.Cut(strings.TrimSpace(line), ":")
			if got := s.play(event); got != strings.TrimSpace(want) {
				t.Errorf("%s: after %q the transfer asks for %q, want %q", c.name, event, got, strings.TrimSpace(want))
				break
			}
		}
	}
}
