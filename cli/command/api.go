package command

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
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

	"github.com/mirrormq/mirrormq/internal/certificates"
)

const defaultAPI = "http://guest:guest@127.0.0.1:15672"

// apiTimeout is the default of --timeout. Slow commands override it.
const apiTimeout = 10 * time.Second

// maxAnswer is the maximum size of an API response, in bytes.
const maxAnswer = 256 << 20

// apiFlags are the flags of every command that uses the HTTP API.
func apiFlags(more ...cli.Flag) []cli.Flag {
	return append([]cli.Flag{
		&cli.StringFlag{
			Name: "api", EnvVars: []string{"MIRRORMQ_API"}, Value: defaultAPI, DefaultText: defaultAPI,
			Usage: "the broker's HTTP `URL`, or a comma-separated list to try in order; https://HOST:PORT?cacertfile=PATH names the CA, if the system doesn't know it",
		},
		&cli.DurationFlag{Name: "timeout", Value: apiTimeout, Usage: "give up after `TIME`"},
		&cli.BoolFlag{Name: "json", Usage: "print the result as JSON"},
	}, more...)
}

// patient changes the default of the --timeout flag.
func patient(flags []cli.Flag, timeout time.Duration) []cli.Flag {
	for _, f := range flags {
		if d, is := f.(*cli.DurationFlag); is && d.Name == "timeout" {
			d.Value = timeout
		}
	}
	return flags
}

// api is the HTTP API of one broker.
type api struct {
	base           *url.URL
	user, password string
	token          string // if set, replaces user and password
	client         *http.Client
}

// withAPI runs fn with the first API of --api that answers.
func withAPI(c *cli.Context, fn func(context.Context, *api) error) error {
	return withAPIFor(c, c.Duration("timeout"), fn)
}

// withAPIFor is like withAPI, but uses the given timeout instead of --timeout.
func withAPIFor(c *cli.Context, timeout time.Duration, fn func(context.Context, *api) error) error {
	ctx, cancel := context.WithTimeout(c.Context, timeout)
	defer cancel()
	return firstAPI(ctx, c, fn)
}

// errBrokeOff is returned when a stream fails midway. The request is not retried on another broker.
var errBrokeOff = errors.New("the connection broke")

// errCutOff is returned when a broker can't reach a majority. It has changed nothing, so the next
// broker can be tried.
var errCutOff = errors.New("it reaches no majority of the brokers")

// firstAPI runs fn with each API of --api in turn, until one is reached. A silent broker goes to
// the end of the list before fn sends it anything. Otherwise it would use up the timeout, and might
// execute the request later.
func firstAPI(ctx context.Context, c *cli.Context, fn func(context.Context, *api) error) error {
	var errs []error
	code, hint := exitConnect, ""
	addresses := strings.Split(c.String("api"), ",")
	for i, listed := 0, len(addresses); i < len(addresses); i++ {
		a, err := newAPI(addresses[i])
		if err != nil {
			return err
		}
		if i < listed && i < len(addresses)-1 && a.isSilent(ctx) {
			addresses = append(addresses, addresses[i])
			continue
		}
		err = fn(ctx, a)
		a.close()
		var f *failure
		if !errors.As(err, &f) || f.code != exitConnect && !errors.Is(err, errCutOff) || errors.Is(err, errBrokeOff) {
			return err
		}
		if errors.Is(err, errCutOff) {
			code = f.code
		}
		errs = append(errs, err)
		hint = cmp.Or(hint, f.hint)
	}
	return &failure{code: code, err: errors.Join(errs...), hint: cmp.Or(hint, "is the broker running, with --http? start one with: mirrormq serve; or name another with --api")}
}

// silentTime is the timeout of the health probe that is sent while other brokers remain to be
// tried.
const silentTime = time.Second

// isSilent reports whether a broker neither answers nor refuses within silentTime, as a paused process or a lost
// machine does.
func (a *api) isSilent(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, silentTime)
	defer cancel()
	return errors.Is(a.probe(ctx, "/healthz"), context.DeadlineExceeded)
}

// probe requests /healthz or /readyz, which need no login. It returns nil for status 200.
func (a *api) probe(ctx context.Context, path string) error {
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
		return fmt.Errorf("%s", answer.Status)
	}
	return nil
}

// close closes the idle connections. The client stays usable.
func (a *api) close() { a.client.CloseIdleConnections() }

// host returns the broker's HOST:PORT.
func (a *api) host() string { return a.base.Host }

// newAPI returns a client for one URL of --api. It sends nothing yet.
func newAPI(address string) (*api, error) {
	address = strings.TrimSpace(address)
	u, err := url.Parse(address)
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
		shown := ""
		if !strings.Contains(address, "@") { // There is no password in it.
			shown = " " + strconv.Quote(address)
		}
		return nil, fail(exitUsage, "URLs look like "+defaultAPI, "--api%s: no HTTP URL", shown)
	}
	if port, _ := strconv.Atoi(u.Port()); port > math.MaxUint16 {
		return nil, fail(exitUsage, "URLs look like "+defaultAPI, "--api: port %d: 65535 is the last", port)
	}
	a := &api{base: u, user: "guest", password: "guest", client: &http.Client{Transport: &http.Transport{}}}
	if u.User != nil {
		a.user = u.User.Username()
		a.password, _ = u.User.Password()
		u.User = nil // It must not show up in an error.
	}
	if path := u.Query().Get("cacertfile"); path != "" { // As in AMQP URLs.
		authorities, err := certificates.ReadAuthorities(path)
		if err != nil {
			return nil, fail(exitUsage, "cacertfile is the PEM file of the CA that signed the broker's certificate", "--api: %w", err)
		}
		a.client.Transport = &http.Transport{TLSClientConfig: &tls.Config{RootCAs: authorities, MinVersion: tls.VersionTLS12}}
	}
	u.RawQuery = ""
	return a, nil
}

// othersWait is how long askAll waits for responses.
const othersWait = 2 * time.Second

// askAll fetches an API path from all brokers of a comma-separated list in parallel. A broker that
// fails yields a zero value. For a list of one broker askAll returns nil, because the caller has
// already asked that broker.
func askAll[T any](ctx context.Context, list, path string) []T {
	ctx, cancel := context.WithTimeout(ctx, othersWait)
	defer cancel()
	addresses := strings.Split(list, ",")
	if len(addresses) < 2 {
		return nil
	}
	answers := make([]T, len(addresses))
	var asking sync.WaitGroup
	for i, address := range addresses {
		a, err := newAPI(address)
		if err != nil {
			continue
		}
		asking.Go(func() {
			defer a.close()
			var answer T
			if a.get(ctx, path, &answer) == nil {
				answers[i] = answer
			}
		})
	}
	asking.Wait()
	return answers
}

// get fetches a path below /api/ into v.
func (a *api) get(ctx context.Context, path string, v any) error {
	return a.do(ctx, http.MethodGet, path, nil, v)
}

// has reports whether a path below /api/ exists.
func (a *api) has(ctx context.Context, path string) (bool, error) {
	var raw json.RawMessage
	err := a.get(ctx, path, &raw)
	if isMissing(err) {
		return false, nil
	}
	return err == nil, err
}

// do sends a request to a path below /api/. It encodes a non-nil body as JSON, and decodes the
// response body, if any, into v.
func (a *api) do(ctx context.Context, method, path string, body, v any) error {
	var sent io.Reader
	if body != nil {
		text, err := json.Marshal(body)
		if err != nil {
			return err
		}
		sent = bytes.NewReader(text)
	}
	return a.exchange(ctx, method, path, sent, v)
}

// exchange sends a request with an optional body, and decodes the response body, if any, into v.
func (a *api) exchange(ctx context.Context, method, path string, sent io.Reader, v any) error {
	answer, err := a.send(ctx, method, path, sent, 0)
	if err != nil {
		return err
	}
	defer func() { _ = answer.Body.Close() }()
	text, err := io.ReadAll(io.LimitReader(answer.Body, maxAnswer))
	if err != nil {
		return fail(exitConnect, "", "%s broke off: %w", a.host(), err)
	}
	switch answer.StatusCode {
	case http.StatusOK:
		if err := decode(text, v); err != nil {
			return fail(exitFailure, "is --api a management API?", "%s sent no JSON: %w", a.host(), err)
		}
		return nil
	case http.StatusCreated, http.StatusNoContent:
		return nil
	}
	return a.refused(path, answer, text)
}

// send sends a request and returns the response. size is the length of the body, or 0 if unknown.
func (a *api) send(ctx context.Context, method, path string, sent io.Reader, size int64) (*http.Response, error) {
	r, err := http.NewRequestWithContext(ctx, method, strings.TrimSuffix(a.base.String(), "/")+"/api/"+path, sent)
	if err != nil {
		return nil, err
	}
	if size > 0 {
		r.ContentLength = size
	}
	if a.token != "" {
		r.Header.Set("Authorization", "Bearer "+a.token)
	} else {
		r.SetBasicAuth(a.user, a.password)
	}
	answer, err := a.client.Do(r)
	if err != nil {
		switch {
		case errors.Is(err, context.DeadlineExceeded):
			return nil, fail(exitTimeout, "", "%s does not answer", a.host())
		case errors.Is(err, context.Canceled):
			return nil, context.Canceled
		}
		var inner *url.Error
		if errors.As(err, &inner) {
			err = inner.Err
		}
		var unknown x509.UnknownAuthorityError
		if errors.As(err, &unknown) {
			return nil, fail(exitConnect, "name the CA that signed it: https://HOST:PORT?cacertfile=PATH", "%s has a certificate from an unknown CA: %w", a.host(), err)
		}
		return nil, fail(exitConnect, "", "cannot reach %s: %w", a.host(), err)
	}
	return answer, nil
}

// decode parses a response or a part of one. It skips fields of an unexpected type, which RabbitMQ
// may send. For example, RabbitMQ sends [] as the channel of a consumer that is being cancelled.
func decode(text []byte, v any) error {
	err := json.Unmarshal(text, v) // After a type error it still decodes the other fields.
	var mistyped *json.UnmarshalTypeError
	if errors.As(err, &mistyped) && mistyped.Field != "" {
		return nil
	}
	return err
}

// refused returns the error for a response with an unexpected status.
func (a *api) refused(path string, answer *http.Response, text []byte) error {
	kind, reason := reasonOf(text, answer.Status)
	switch answer.StatusCode {
	case http.StatusBadRequest:
		return fail(exitUsage, "", "%s", reason)
	case http.StatusConflict:
		return fail(exitRefused, "", "%s", reason)
	case http.StatusServiceUnavailable:
		return fail(exitTimeout, "", "%s", reason)
	case http.StatusUnauthorized, http.StatusForbidden:
		if kind == "not_authorised" { // The user is logged in, but lacks the permission.
			return fail(exitRefused, "an administrator can change a user's rights: mirrormq user tags",
				"%s does not let user %q do that: %s", a.host(), a.user, reason)
		}
		return fail(exitRefused, "check user and password in --api; guest may log in over loopback only",
			"%s refused the login of user %q", a.host(), a.user)
	case http.StatusNotFound:
		if kind != "" && reason != "Not Found" { // A bare "Not Found" explains nothing.
			return fail(exitNotFound, "", "%s", reason)
		}
		return fail(exitNotFound, "", "%s has no %s", a.host(), path)
	}
	return fmt.Errorf("%s answered %s", a.host(), answer.Status)
}

// reasonOf returns the kind and the reason from an error object of the API.
func reasonOf(text []byte, status string) (kind, reason string) {
	var answer struct {
		Error  string `json:"error"`
		Reason string `json:"reason"`
	}
	if json.Unmarshal(text, &answer) == nil && answer.Reason != "" {
		return answer.Error, answer.Reason
	}
	return "", "the broker answered " + status
}
