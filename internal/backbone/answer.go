package backbone

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"sync"
	"time"
)

// Every reply to a request begins with one of these bytes.
const (
	answerFollows byte = 1 + iota // the rest is the answer
	answerPending                 // the request is still being processed
	answerNone                    // the replying broker has no answer, but another broker may have one; a reason may follow
	answerFails                   // permanent failure; the rest is the reason
)

const (
	// keepaliveInterval is how often a broker sends answerPending. quietFor is how long a caller waits
	// for any reply before it tries another broker.
	keepaliveInterval = 500 * time.Millisecond
	quietFor          = 5 * time.Second
	// maxAnswers bounds concurrent requests. Further requests are dropped, and their senders retry.
	maxAnswers = 16
)

// askSubject returns the subject for join requests. Unlike other subjects, it contains no hash of the
// cluster's founding brokers, because a broker that wants to join does not know the founders yet.
func askSubject(cluster string) string { return "mirrormq." + cluster + ".ask" }

// askByNameSubject returns the subject on which brokers on external NATS get the requests for their name. A hash
// stands for the name, which may have dots.
func askByNameSubject(cluster, name string) string {
	h := fnv.New64a()
	h.Write([]byte(name))
	return fmt.Sprintf("mirrormq.%s.ask-for.%x", cluster, h.Sum64())
}

// answers tracks the running calls of Config.Answer.
type answers struct {
	running sync.WaitGroup
	slots   chan struct{}
	// begin starts a call, and stop cancels all calls. Both functions are nil if Config.Answer is nil.
	begin func(reply string, request []byte)
	stop  context.CancelFunc
}

func (b *Backbone) startAnswering() {
	if b.config.Answer == nil {
		return
	}
	ctx, stop := context.WithCancel(context.Background())
	b.answers.slots, b.answers.stop = make(chan struct{}, maxAnswers), stop
	b.answers.begin = func(reply string, request []byte) {
		select {
		case b.answers.slots <- struct{}{}:
		default:
			return
		}
		b.answers.running.Go(func() {
			defer func() { <-b.answers.slots }()
			b.answer(ctx, reply, request)
		})
	}
}

// asked handles a request, and may retain the request's bytes. It runs on the goroutine that receives
// the heartbeats (the traffic class Beats).
func (b *Backbone) asked(reply string, request []byte) {
	if !b.enter() {
		return
	}
	defer b.exit()
	if !b.closing.Load() {
		b.answers.begin(reply, request)
	}
}

func (b *Backbone) reply(subject string, kind byte, text []byte) {
	b.conns[Beats].w.control(item{subject: subject, bytes: append([]byte{kind}, text...), isReply: true})
}

// answer calls Config.Answer and sends the result. While the call runs, it sends keepalives.
func (b *Backbone) answer(ctx context.Context, reply string, request []byte) {
	say := func(kind byte, text []byte) { b.reply(reply, kind, text) }
	answer := make(chan []byte, 1)
	b.answers.running.Go(func() { answer <- b.config.Answer(ctx, request) })
	works := time.NewTicker(keepaliveInterval)
	defer works.Stop()
	for say(answerPending, nil); ; {
		select {
		case text := <-answer:
			switch limit := b.frameSize(1); {
			case text == nil:
				say(answerNone, nil)
			case len(text) > limit:
				b.config.Logger.Error("the answer to a broker that wants to join is too large", "bytes", len(text), "limit", limit)
				say(answerFails, fmt.Appendf(nil, "an answer of %d bytes exceeds the limit of %d bytes", len(text), limit))
			default:
				say(answerFollows, text)
			}
			return
		case <-works.C:
			say(answerPending, nil)
		case <-ctx.Done():
			return
		}
	}
}

// awaitAnswer reads replies until the final one. It gets each reply from the given callback, which
// blocks until a reply arrives.
func awaitAnswer(ctx context.Context, next func(context.Context) ([]byte, error)) ([]byte, error) {
	for {
		quiet, cancel := context.WithTimeout(ctx, quietFor)
		b, err := next(quiet)
		silent := quiet.Err() != nil
		cancel()
		switch {
		case err != nil && silent && ctx.Err() == nil:
			return nil, fmt.Errorf("no reply for %v", quietFor)
		case err != nil:
			return nil, err
		case len(b) > 0 && b[0] == answerFollows:
			return b[1:], nil
		case len(b) > 0 && b[0] == answerNone:
			return nil, reasonOf(b[1:])
		case len(b) > 0 && b[0] == answerFails:
			return nil, refusal{reasonOf(b[1:])}
		}
	}
}

// reasonOf returns the error for the text of a reply without an answer.
func reasonOf(text []byte) error {
	switch string(text) {
	case "":
		return errors.New("the broker can't answer now")
	case errOtherSecret.Error():
		return errOtherSecret
	}
	return errors.New(string(text))
}
