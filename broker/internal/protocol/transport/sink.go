package transport

import (
	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// Requests lets a reader wait for each request of a channel.
type Requests struct{ failed error }

// Failed implements messaging.Sink.
func (r *Requests) Failed(err error) { r.failed = err }

// Finish takes the result of a request's method, waits for the request, and returns its error.
func (r *Requests) Finish(ch *messaging.Channel, err error) error {
	if err == nil {
		ch.Await()
		err, r.failed = r.failed, nil
	}
	return err
}

// Unused has the methods of messaging.Sink for mandatory messages, Get, and the answer to Cancel. A protocol
// without those embeds it.
type Unused struct{}

func (Unused) AppendReturn(dst []byte, _ entry.Content) []byte { return dst }
func (Unused) AppendEmpty(dst []byte) []byte                   { return dst }
func (Unused) AppendEnded(dst []byte, _ string) []byte         { return dst }
