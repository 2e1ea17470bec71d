package httpserver

import (
	"bytes"
	"io"
	"maps"
	"net/http"
	"time"

	"github.com/tidwall/gjson"

	"github.com/mirrormq/mirrormq/internal/base"
)

const (
	// elsewhere is the error word of an answer with apitypes.ErrElsewhere.
	elsewhere = "elsewhere"
	// followTime is how long a request follows a queue. It outlasts a move's longest hold.
	followTime  = 10 * time.Second
	followPause = 20 * time.Millisecond
)

// followingQueue wraps a handler whose requests go to a queue's leader. It repeats a request for as long as the answer
// is that the queue is elsewhere. Only the broker that the client has asked does so, because only it forwards.
func followingQueue(next handler) handler {
	return func(w http.ResponseWriter, r *http.Request, args []string) {
		if ownOnly(r) {
			next(w, r, args)
			return
		}
		var body bytes.Buffer // the part of the request's body that has been read
		source, began := r.Body, time.Now()
		for {
			a := &answer{header: make(http.Header)}
			r.Body = io.NopCloser(io.MultiReader(bytes.NewReader(body.Bytes()), io.TeeReader(source, &body)))
			next(a, r, args)
			if outer, is := w.(*answer); is {
				outer.waited += a.waited
			}
			if !a.isElsewhere() || time.Since(began) >= followTime || base.Sleep(r.Context(), followPause) != nil {
				maps.Copy(w.Header(), a.header)
				writeRaw(w, a.status, a.body.Bytes())
				return
			}
		}
	}
}

func (a *answer) isElsewhere() bool {
	return a.status == http.StatusServiceUnavailable && gjson.GetBytes(a.body.Bytes(), "error").Str == elsewhere
}
