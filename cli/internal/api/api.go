// Package api is the HTTP API client that the commands use. It tries the user's brokers in turn, and
// returns errors that carry an exit code.
package api

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/brokerurl"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// DefaultTimeout is the default of --timeout. Slow commands override it.
const DefaultTimeout = 10 * time.Second

// MaxAnswer is the maximum size of an API response, in bytes.
const MaxAnswer = 256 << 20

// Flags are the flags of every command that uses the HTTP API.
func Flags(more ...cli.Flag) []cli.Flag { return SlowFlags(DefaultTimeout, more...) }

// SlowFlags is like Flags, but gives --timeout another default.
func SlowFlags(timeout time.Duration, more ...cli.Flag) []cli.Flag {
	return append([]cli.Flag{
		brokerurl.URLFlag(), brokerurl.APIFlag(),
		&cli.DurationFlag{Name: "timeout", Value: timeout, Usage: "give up after `TIME`"},
		&cli.BoolFlag{Name: "json", Usage: "print the result as JSON"},
	}, more...)
}

// Client is the HTTP API of one broker.
type Client struct {
	base           *url.URL
	User, password string
	token          string // if set, replaces user and password
	reason         string // if set, the broker passes it to the clients whose connections it closes
	source         string // the flag or variable that holds the login, for hints
	client         *http.Client
}

// With calls fn with a client for the first of the command's brokers that answers.
func With(c *cli.Context, fn func(context.Context, *Client) error) error {
	return WithTimeout(c, c.Duration("timeout"), fn)
}

// Call sends one request to the first of the command's brokers that answers. See Client.Do.
func Call(c *cli.Context, method, path string, body, v any) error {
	return With(c, func(ctx context.Context, a *Client) error { return a.Do(ctx, method, path, body, v) })
}

// WithTimeout is like With, but uses the given timeout instead of --timeout.
func WithTimeout(c *cli.Context, timeout time.Duration, fn func(context.Context, *Client) error) error {
	if _, err := brokerurl.Of(c); err != nil { // The choice may wait for a silent port, so the timeout starts afterwards.
		return err
	}
	ctx, cancel := context.WithTimeout(c.Context, timeout)
	defer cancel()
	return TryEach(ctx, c, fn)
}

// ErrBrokeOff is returned when a stream fails midway. The request is not retried on another broker.
var ErrBrokeOff = errors.New("the connection broke")

// ErrCutOff is returned when a broker can't reach a majority. That broker has changed nothing, so
// the request can be sent to the next broker.
var ErrCutOff = errors.New("it can't reach a majority of the brokers")

// TryEach calls fn for each of the command's brokers in turn, until a broker is reached. A broker
// that doesn't answer a health probe is moved to the end of the list before fn sends it anything.
// Otherwise a request to that broker would use up the whole timeout, and the broker might still
// execute the request later.
func TryEach(ctx context.Context, c *cli.Context, fn func(context.Context, *Client) error) error {
	var errs []error
	code, hint := exit.Connect, ""
	addresses, err := brokerurl.URLs(ctx, c)
	if err != nil {
		return err
	}
	for i, listed := 0, len(addresses); i < len(addresses); i++ {
		a, err := New(addresses[i])
		if err != nil {
			return err
		}
		a.source = brokerurl.InUse(c).Source
		if i < listed && i < len(addresses)-1 && a.isSilent(ctx) {
			addresses = append(addresses, addresses[i])
			continue
		}
		if a.source == brokerurl.LoginVariable {
			a = a.orLocalOperator(ctx, c)
		}
		err = fn(ctx, a)
		a.Close()
		var f *exit.Error
		if !errors.As(err, &f) || (f.Code != exit.Connect && !hasDeclined(err)) || errors.Is(err, ErrBrokeOff) {
			return err
		}
		if hasDeclined(err) {
			code = f.Code
		}
		errs = append(errs, err)
		hint = cmp.Or(hint, f.Hint)
	}
	return &exit.Error{Code: code, Err: errors.Join(errs...), Hint: cmp.Or(hint, "is the broker running, with --http? start one with: mirrormq serve; or name another with --url or --api")}
}

// hasDeclined reports whether a broker was reached, but has left the request to the others.
func hasDeclined(err error) bool {
	_, isNotReady := errors.AsType[notReady](err)
	return isNotReady || errors.Is(err, ErrCutOff)
}

// silentTime is the timeout of the health probe. The probe is sent only while there are other
// brokers left to try.
const silentTime = time.Second

// isSilent reports whether a health probe times out after silentTime. That happens if the broker is
// paused or its machine is down.
func (a *Client) isSilent(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, silentTime)
	defer cancel()
	return errors.Is(a.Probe(ctx, "/healthz"), context.DeadlineExceeded)
}

// ProbeError is returned when a probe gets another status than 200.
type ProbeError struct {
	Status int
	Reason string // the response's text
	Kind   amqp.Kind
}

func (e *ProbeError) Error() string { return fmt.Sprintf("%d %s", e.Status, http.StatusText(e.Status)) }

// Probe requests /healthz or /readyz, which need no login. It returns nil for status 200.
func (a *Client) Probe(ctx context.Context, path string) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, strings.TrimSuffix(a.base.String(), "/")+path, nil)
	if err != nil {
		return err
	}
	answer, err := a.client.Do(r)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusOK {
		body, _ := io.ReadAll(io.LimitReader(answer.Body, 1024)) // The status is enough if the text is cut off.
		reason := strings.TrimSpace(string(body))
		kind := cmp.Or(amqp.Kind(answer.Header.Get(apitypes.KindHeader)), kindOfReason(answer.StatusCode, reason))
		return &ProbeError{Status: answer.StatusCode, Reason: reason, Kind: kind}
	}
	return nil
}

// Close closes the idle connections. The client stays usable.
func (a *Client) Close() { a.client.CloseIdleConnections() }

// WithReason returns a client for the same broker that sends a reason with its requests. If a
// request closes connections, the broker passes the reason to those connections' clients.
func (a *Client) WithReason(reason string) *Client {
	other := *a
	other.reason = strings.Join(strings.Fields(reason), " ") // A header is one line.
	return &other
}

// Host returns the broker's HOST:PORT.
func (a *Client) Host() string { return a.base.Host }

// New returns a client for the URL of an HTTP API. It sends nothing yet.
func New(at string) (*Client, error) {
	at = strings.TrimSpace(at)
	u, err := url.Parse(at)
	if err != nil || u.Host == "" || (u.Scheme != "http" && u.Scheme != "https") {
		shown := ""
		if !strings.Contains(at, "@") { // Show the address only if it cannot contain a password.
			shown = " " + strconv.Quote(at)
		}
		return nil, exit.Errorf(exit.Usage, "URLs look like "+brokerurl.DefaultAPI, "--api%s: not an HTTP URL", shown)
	}
	if port, _ := strconv.Atoi(u.Port()); port > math.MaxUint16 {
		return nil, exit.Errorf(exit.Usage, "URLs look like "+brokerurl.DefaultAPI, "--api: port %d: the highest port is 65535", port)
	}
	config, err := brokerurl.TLSConfig(u.Query())
	if err != nil {
		return nil, exit.Errorf(exit.Usage, "cacertfile is the PEM file of the CA that signed the broker's certificate", "--api: %w", err)
	}
	a := &Client{base: u, User: "guest", password: "guest", source: brokerurl.APIVariable}
	a.client = &http.Client{Transport: &http.Transport{TLSClientConfig: config}, CheckRedirect: checkRedirect}
	if u.User != nil {
		a.User = u.User.Username()
		a.password, _ = u.User.Password()
		u.User = nil // The password must not appear in an error.
	}
	u.RawQuery = ""
	return a, nil
}

// checkRedirect keeps the password from another host, and from a connection that has lost its TLS.
func checkRedirect(next *http.Request, before []*http.Request) error {
	if len(before) >= 10 {
		return errors.New("stopped after 10 redirects")
	}
	if first := before[0].URL; next.URL.Hostname() != first.Hostname() || (first.Scheme == "https" && next.URL.Scheme != "https") {
		if next.Body != nil && next.Body != http.NoBody { // A body may hold a password too.
			return fmt.Errorf("it redirects to %s://%s; name that address if you trust it", next.URL.Scheme, next.URL.Host)
		}
		next.Header.Del("Authorization")
	}
	return nil
}

// othersWait is how long AskAll waits for responses.
const othersWait = 2 * time.Second

// AskAll fetches an API path from all of the command's brokers in parallel. If a request
// fails, its result is the zero value. If there is only one broker, AskAll returns nil, because
// the caller has already asked that broker.
func AskAll[T any](ctx context.Context, c *cli.Context, path string) []T {
	ctx, cancel := context.WithTimeout(ctx, othersWait)
	defer cancel()
	addresses, _ := brokerurl.URLs(ctx, c) // After an error, there is nobody to ask.
	if len(addresses) < 2 {
		return nil
	}
	answers := make([]T, len(addresses))
	var asking sync.WaitGroup
	for i, at := range addresses {
		a, err := New(at)
		if err != nil {
			continue
		}
		asking.Go(func() {
			defer a.Close()
			var answer T
			if a.Get(ctx, path, &answer) == nil {
				answers[i] = answer
			}
		})
	}
	asking.Wait()
	return answers
}

// Get fetches a path below /api/ into v.
func (a *Client) Get(ctx context.Context, path string, v any) error {
	return a.Do(ctx, http.MethodGet, path, nil, v)
}

// Has reports whether a path below /api/ exists.
func (a *Client) Has(ctx context.Context, path string) (bool, error) {
	var raw json.RawMessage
	err := a.Get(ctx, path, &raw)
	if exit.IsNotFound(err) {
		return false, nil
	}
	return err == nil, err
}

// Do sends a request to a path below /api/. It encodes a non-nil body as JSON, and decodes the
// response body, if any, into v.
func (a *Client) Do(ctx context.Context, method, path string, body, v any) error {
	var sent io.Reader
	if body != nil {
		text, err := json.Marshal(body)
		if err != nil {
			return err
		}
		sent = bytes.NewReader(text)
	}
	return a.DoRaw(ctx, method, path, sent, v)
}

// DoRaw sends a request with an optional body, and decodes the response body, if any, into v.
func (a *Client) DoRaw(ctx context.Context, method, path string, sent io.Reader, v any) error {
	answer, err := a.Send(ctx, method, path, sent, 0)
	if err != nil {
		return err
	}
	return a.receive(path, answer, v)
}

// GetPartial is like Get, but also returns the brokers whose data is missing because they did not answer.
func (a *Client) GetPartial(ctx context.Context, path string, v any) (missing []string, _ error) {
	answer, err := a.Send(ctx, http.MethodGet, path, nil, 0)
	if err != nil {
		return nil, err
	}
	if list := answer.Header.Get("X-Missing-Brokers"); list != "" {
		missing = strings.Split(list, ", ")
	}
	return missing, a.receive(path, answer, v)
}

// receive decodes the response body, if any, into v, and closes the body.
func (a *Client) receive(path string, answer *http.Response, v any) error {
	defer func() { _ = answer.Body.Close() }()
	text, err := io.ReadAll(io.LimitReader(answer.Body, MaxAnswer))
	if err != nil {
		return exit.Errorf(exit.Connect, "", "the response from %s was cut short: %w", a.Host(), err)
	}
	status := answer.StatusCode
	if status == http.StatusAccepted && len(text) > 0 { // The body says how far the work has come.
		status = http.StatusOK
	}
	switch status {
	case http.StatusOK:
		if err := Decode(text, v); err != nil {
			return exit.Errorf(exit.Failure, "is that the broker's HTTP API? name it with --api", "%s sent no JSON: %w", a.Host(), err)
		}
		return nil
	case http.StatusCreated, http.StatusAccepted, http.StatusNoContent:
		return nil
	}
	return a.StatusError(path, answer, text)
}

// Send sends a request and returns the response. size is the length of the body, or 0 if unknown.
func (a *Client) Send(ctx context.Context, method, path string, sent io.Reader, size int64) (*http.Response, error) {
	r, err := http.NewRequestWithContext(ctx, method, strings.TrimSuffix(a.base.String(), "/")+"/api/"+path, sent)
	if err != nil {
		return nil, err
	}
	if size > 0 {
		r.ContentLength = size
	}
	if sent != nil && method == http.MethodPut { // RabbitMQ refuses an operator policy without this header.
		r.Header.Set("Content-Type", "application/json")
	}
	if a.reason != "" {
		r.Header.Set("X-Reason", a.reason)
	}
	if a.token != "" {
		r.Header.Set("Authorization", "Bearer "+a.token)
	} else {
		r.SetBasicAuth(a.User, a.password)
	}
	answer, err := a.client.Do(r)
	if err != nil {
		switch {
		case errors.Is(err, context.DeadlineExceeded):
			return nil, exit.Errorf(exit.Timeout, "", "%s does not answer", a.Host())
		case errors.Is(err, context.Canceled):
			return nil, context.Canceled
		}
		if inner, is := errors.AsType[*url.Error](err); is {
			err = inner.Err
		}
		if brokerurl.IsUnknownAuthority(err) {
			return nil, exit.Errorf(exit.Connect, "name the CA that signed it: https://HOST:PORT?cacertfile=PATH", "%s has a certificate from an unknown CA: %w", a.Host(), err)
		}
		return nil, exit.Errorf(exit.Connect, "", "cannot reach %s: %w", a.Host(), err)
	}
	return answer, nil
}

// Decode parses a response or a part of one. It skips fields of an unexpected type, which RabbitMQ
// may send. For example, while a consumer is being cancelled, RabbitMQ sends [] instead of an object
// for the consumer's channel.
func Decode(text []byte, v any) error {
	err := json.Unmarshal(text, v) // After a type error, Unmarshal still decodes the other fields.
	switch mistyped, is := errors.AsType[*json.UnmarshalTypeError](err); {
	case !is:
		return err
	case mistyped.Field == "":
		return errors.New("unexpected JSON " + mistyped.Value)
	}
	return nil
}
