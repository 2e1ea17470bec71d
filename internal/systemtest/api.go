package systemtest

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"

	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// API calls the HTTP API of a broker, ours or RabbitMQ. A call takes at most wait.Patience, and leaves
// no connection behind.
type API struct {
	// URL precedes each path, such as "http://127.0.0.1:15672".
	URL string
	// User and Password default to guest.
	User, Password string
	// Dial, if set, opens the connections.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
}

// Get decodes the JSON at a path into out, unless out is nil.
func (a API) Get(ctx context.Context, path string, out any) error {
	return a.Call(ctx, http.MethodGet, path, nil, out)
}

// Call sends a request as Send does, and decodes the answer into out, unless out is nil. A *string gets
// the answer's text. A status of 300 or more is an error, which holds the status and the answer.
func (a API) Call(ctx context.Context, method, path string, in, out any) error {
	status, answer, err := a.Send(ctx, method, path, in)
	if err != nil {
		return err
	}
	if status >= http.StatusMultipleChoices {
		return fmt.Errorf("%s %s%.200s: got status %d, want success: %.2000s", method, a.URL, path, status, answer)
	}
	switch out := out.(type) {
	case nil:
	case *string:
		*out = answer
	default:
		if err := json.Unmarshal([]byte(answer), out); err != nil {
			return fmt.Errorf("%s %s%.200s: %w: %.2000s", method, a.URL, path, err, answer)
		}
	}
	return nil
}

// Send sends a request, and returns the status and the text of any answer. The request's body is empty
// if in is nil. A string is sent as it is, and any other value as JSON.
func (a API) Send(ctx context.Context, method, path string, in any) (status int, answer string, err error) {
	var body []byte
	if text, ok := in.(string); ok || in == nil {
		body = []byte(text)
	} else if body, err = json.Marshal(in); err != nil {
		return 0, "", err
	}
	request, err := http.NewRequestWithContext(ctx, method, a.URL+path, bytes.NewReader(body))
	if err != nil {
		return 0, "", err
	}
	request.SetBasicAuth(cmp.Or(a.User, "guest"), cmp.Or(a.Password, "guest"))
	request.Header.Set("Content-Type", "application/json")
	client := http.Client{Timeout: wait.Patience, Transport: &http.Transport{DialContext: a.Dial, DisableKeepAlives: true}}
	response, err := client.Do(request)
	if failed, ok := errors.AsType[*url.Error](err); ok {
		return 0, "", fmt.Errorf("%s %s%.200s: %w", method, a.URL, path, failed.Err) // The whole path may be very long.
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	return response.StatusCode, string(text), err
}
