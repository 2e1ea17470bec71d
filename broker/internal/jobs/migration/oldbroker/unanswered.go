package oldbroker

import (
	"context"
	"net/http"
	"net/http/httptrace"
	"sync/atomic"
)

type unansweredKey struct{}

// CountUnanswered returns a context whose changes count in n while the old broker may still carry them out.
func CountUnanswered(ctx context.Context, n *atomic.Int32) context.Context {
	return context.WithValue(ctx, unansweredKey{}, n)
}

// doCounted sends a change. A status above 500 is no answer: a proxy gives it when it stops waiting.
func (c *Client) doCounted(request *http.Request) (*http.Response, error) {
	unanswered, isCounted := request.Context().Value(unansweredKey{}).(*atomic.Int32)
	if !isCounted {
		return c.changes.Do(request)
	}
	trace := &httptrace.ClientTrace{WroteHeaders: func() { unanswered.Add(1) }}
	response, err := c.changes.Do(request.WithContext(httptrace.WithClientTrace(request.Context(), trace)))
	if err == nil && response.StatusCode <= http.StatusInternalServerError {
		unanswered.Add(-1)
	}
	return response, err
}
