package oldbroker

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/tidwall/gjson"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/pumps"
)

const (
	maxAnswer      = 64 << 20 // bytes; the same as for an import of definitions
	maxReason      = 200      // characters of the old broker's explanation in an error
	connectTimeout = 10 * time.Second
)

// ErrUnavailable is returned when the old broker does not offer something to this user. The causes are
// a missing tag or permission, a missing feature, and a migration without the management API. A retry
// does not help.
var ErrUnavailable = errors.New("not available")

// statusError is an HTTP answer that reports a failure.
type statusError struct {
	request string // the method and the URL
	status  int
	reason  string
}

func (e *statusError) Error() string {
	return fmt.Sprintf("%s: the old broker answered %d: %s", e.request, e.status, e.reason)
}

// Is makes a lasting refusal match ErrUnavailable. RabbitMQ answers 400 if its statistics are off, and
// 405 or 406 for the route of a plugin that is not enabled.
func (e *statusError) Is(target error) bool {
	return target == ErrUnavailable && e.status >= http.StatusBadRequest && e.status <= http.StatusNotAcceptable
}

func hasStatus(err error, status int) bool {
	var failure *statusError
	return errors.As(err, &failure) && failure.status == status
}

func (c *Client) prepareAPI() (err error) {
	if c.apis, err = c.findAPIs(); err != nil {
		return err
	}
	// The transport uses no proxy from the environment, so HTTP takes the same route as AMQP.
	transport := &http.Transport{
		DialContext: (&net.Dialer{Timeout: connectTimeout}).DialContext, DialTLSContext: c.dialTLS,
		IdleConnTimeout: time.Minute,
	}
	c.http = &http.Client{Transport: transport, CheckRedirect: refuseRedirect}
	c.changes = c.fencedClient(transport)
	return nil
}

// refuseRedirect follows no redirect, because one could lead the password to another server.
func refuseRedirect(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }

// dialTLS connects with the TLS options of the API's URL. If that URL has none, it uses those of the AMQP
// URI for the same host, or else of the first URI.
func (c *Client) dialTLS(ctx context.Context, network, address string) (net.Conn, error) {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	options := c.api().tls
	if options == nil && c.HasAMQP() {
		sameHost := slices.IndexFunc(c.remotes, func(remote pumps.Remote) bool {
			name, _, _ := remote.Address()
			return name == host
		})
		options = &c.remotes[max(sameHost, 0)]
	}
	dialer := tls.Dialer{NetDialer: &net.Dialer{Timeout: connectTimeout}}
	if options != nil {
		if dialer.Config, err = options.TLS(host); err != nil {
			return nil, err
		}
	}
	return dialer.DialContext(ctx, network, address)
}

// get returns the JSON answer for a path below /api/. The path must be escaped.
func (c *Client) get(ctx context.Context, path string, query url.Values) (gjson.Result, error) {
	answer, err := c.request(ctx, http.MethodGet, path, query, nil)
	if err != nil {
		return gjson.Result{}, err
	}
	if !gjson.ValidBytes(answer) {
		return gjson.Result{}, fmt.Errorf("GET %s/api/%s: the answer is not JSON: check the URL of the management API", c.api().base, path)
	}
	return gjson.ParseBytes(answer), nil
}

// api returns the address that answered last.
func (c *Client) api() apiAddress { return c.apis[c.preferred.Load()] }

// request tries the nodes in turn until one of them answers. So the request must be idempotent.
func (c *Client) request(ctx context.Context, method, path string, query url.Values, body []byte) (answer []byte, err error) {
	if !c.HasAPI() {
		return nil, fmt.Errorf("%w without the old broker's management API", ErrUnavailable)
	}
	first := int(c.preferred.Load())
	for i := range c.apis {
		next := (first + i) % len(c.apis)
		answer, err = c.requestAt(ctx, c.apis[next], method, path, query, body)
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		if err == nil || errors.Is(err, ErrUnavailable) {
			c.preferred.Store(int32(next))
			break
		}
	}
	return answer, err
}

func (c *Client) requestAt(ctx context.Context, api apiAddress, method, path string, query url.Values, body []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	target := api.base + "/api/" + path
	request, err := http.NewRequestWithContext(ctx, method, target, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	request.URL.RawQuery = query.Encode()
	request.SetBasicAuth(api.user, api.password)
	if body != nil {
		request.Header.Set("Content-Type", "application/json")
	}
	var answer []byte
	response, err := c.send(request)
	if err == nil {
		defer response.Body.Close()
		answer, err = io.ReadAll(io.LimitReader(response.Body, maxAnswer+1))
	}
	name := method + " " + target
	switch {
	case err != nil && ctx.Err() != nil:
		return nil, fmt.Errorf("%s: the old broker did not answer within %v", name, c.timeout)
	case err != nil:
		return nil, fmt.Errorf("%s: %s", name, explainNetwork(err))
	case response.StatusCode >= http.StatusMultipleChoices:
		return nil, &statusError{name, response.StatusCode, reasonOf(response.StatusCode, answer, api.password)}
	case len(answer) > maxAnswer:
		return nil, fmt.Errorf("%s: the answer is larger than %d MiB: select fewer vhosts", name, maxAnswer>>20)
	}
	return answer, nil
}

// reasonOf returns the old broker's explanation of a failure.
func reasonOf(status int, answer []byte, password string) string {
	reason := gjson.GetBytes(answer, "reason").Str
	switch {
	case status < http.StatusBadRequest:
		return "a migration follows no redirect: give the final URL of the management API"
	case reason == "" || (password != "" && strings.Contains(reason, password)):
		return strings.ToLower(http.StatusText(status))
	}
	return fmt.Sprintf("%.*q", maxReason, reason)
}

// explainNetwork shortens an error of net/http. The result names no local port, so that a repeated
// failure has the same text.
func explainNetwork(err error) string {
	var network *net.OpError
	var lookup *net.DNSError
	var untrusted x509.UnknownAuthorityError
	var notTLS tls.RecordHeaderError
	switch {
	case errors.As(err, &lookup):
		return "looking up the host: " + lookup.Err
	case errors.As(err, &untrusted):
		return untrusted.Error() + ": add ?cacertfile=PATH to the old broker's URL"
	case errors.As(err, &notTLS):
		return "the server does not speak TLS: check the port, and http:// or https://"
	case errors.As(err, &network):
		return network.Err.Error()
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return "the server closed the connection: check the port, and http:// or https://"
	}
	if wrapper, ok := errors.AsType[*url.Error](err); ok {
		err = wrapper.Err
	}
	return err.Error()
}
