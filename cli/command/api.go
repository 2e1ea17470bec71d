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

// apiTimeout is how long commands wait for the API, but for those that take longer.
const apiTimeout = 10 * time.Second

// maxAnswer bounds what is read from the API.
const maxAnswer = 256 << 20

// apiFlags are the flags of every command that uses the HTTP API.
func apiFlags(more ...cli.Flag) []cli.Flag {
	return append([]cli.Flag{
		&cli.StringFlag{
			Name: "api", EnvVars: []string{"MIRRORMQ_API"}, Value: defaultAPI, DefaultText: defaultAPI,
			Usage: "the broker's HTTP `URL`; of a comma list, each is tried in turn; https://HOST:PORT?cacertfile=PATH names the CA, if the system doesn't know it",
		},
		&cli.DurationFlag{Name: "timeout", Value: apiTimeout, Usage: "give up after `TIME`"},
		&cli.BoolFlag{Name: "json", Usage: "print the API's answer, or what was done, as JSON"},
	}, more...)
}

// patient gives a command's flag --timeout another default.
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
	token          string // in place of them, if there is one
	client         *http.Client
}

// withAPI runs fn with the first API of --api that answers.
func withAPI(c *cli.Context, fn func(context.Context, *api) error) error {
	return withAPIFor(c, c.Duration("timeout"), fn)
}

// withAPIFor is withAPI for a part of a command, which may take so long.
func withAPIFor(c *cli.Context, timeout time.Duration, fn func(context.Context, *api) error) error {
	ctx, cancel := context.WithTimeout(c.Context, timeout)
	defer cancel()
	return firstAPI(ctx, c, fn)
}

// errBrokeOff is that of a stream which had begun: it is not tried again at another broker.
var errBrokeOff = errors.New("the connection broke")

// errCutOff is returned for a broker that has done nothing, so that the next one can be asked.
var errCutOff = errors.New("it reaches no majority of the brokers")

// firstAPI runs fn with each API of --api in turn, until one is reached. A silent broker goes to the end of the list
// before fn has sent it anything: it would use up the time, and might carry an order out later.
func firstAPI(ctx context.Context, c *cli.Context, fn func(context.Context, *api) error) error {
	var errs []error
	code, hint := exitConnect, ""
	addresses := strings.Split(c.String("api"), ",")
	for i, listed := 0, len(addresses); i < len(addresses); i++ {
		a, err := newAPI(strings.TrimSpace(addresses[i]))
		if err != nil {
			return err
		}
		if i < listed && i < len(addresses)-1 && a.isSilent(ctx) {
			addresses = append(addresses, addresses[i])
			continue
		}
		err = fn(ctx, a)
		a.client.CloseIdleConnections()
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
	return &failure{code, errors.Join(errs...), cmp.Or(hint, "is the broker running, with --http? start one with: mirrormq serve; or name another with --api")}
}

// silentTime is how long a broker may take for a sign of life while there are others to ask.
const silentTime = time.Second

// isSilent reports whether a broker neither answers nor refuses within silentTime, as a paused process or a lost
// machine does.
func (a *api) isSilent(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, silentTime)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, a.base.JoinPath("healthz").String(), nil)
	if err != nil {
		return false
	}
	answer, err := a.client.Do(r)
	if err == nil {
		_ = answer.Body.Close()
	}
	return errors.Is(err, context.DeadlineExceeded)
}

func newAPI(address string) (*api, error) {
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

// othersWait is how long the status waits for brokers beside the one that is shown.
const othersWait = 2 * time.Second

// askAll asks all brokers of a comma list at once for a path of the API; the answers of those
// that give none are empty. It asks nobody if the list has one: that has answered already.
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
		a, err := newAPI(strings.TrimSpace(address))
		if err != nil {
			continue
		}
		asking.Go(func() {
			defer a.client.CloseIdleConnections()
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

// has says whether there is something at a path below /api/.
func (a *api) has(ctx context.Context, path string) (bool, error) {
	var raw json.RawMessage
	err := a.get(ctx, path, &raw)
	var f *failure
	if errors.As(err, &f) && f.code == exitNotFound {
		return false, nil
	}
	return err == nil, err
}

// do makes a request for a path below /api/, with body as JSON if there is one,
// and reads the answer into v, if it has a body.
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

// exchange makes a request with a body, which may be nil, and reads the answer into v, if it has one.
func (a *api) exchange(ctx context.Context, method, path string, sent io.Reader, v any) error {
	answer, err := a.send(ctx, method, path, sent, 0)
	if err != nil {
		return err
	}
	defer func() { _ = answer.Body.Close() }()
	text, err := io.ReadAll(io.LimitReader(answer.Body, maxAnswer))
	if err != nil {
		return fail(exitConnect, "", "%s broke off: %w", a.base.Host, err)
	}
	switch answer.StatusCode {
	case http.StatusOK:
		if err := decode(text, v); err != nil {
			return fail(exitFailure, "is --api a management API?", "%s sent no JSON: %w", a.base.Host, err)
		}
		return nil
	case http.StatusCreated, http.StatusNoContent:
		return nil
	}
	return a.refused(path, answer, text)
}

// send makes a request, whose body has a size if it is known, and returns the answer.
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
			return nil, fail(exitTimeout, "", "%s does not answer", a.base.Host)
		case errors.Is(err, context.Canceled):
			return nil, context.Canceled
		}
		var inner *url.Error
		if errors.As(err, &inner) {
			err = inner.Err
		}
		var unknown x509.UnknownAuthorityError
		if errors.As(err, &unknown) {
			return nil, fail(exitConnect, "name the CA that signed it: https://HOST:PORT?cacertfile=PATH", "%s shows a certificate that nobody known here signed: %w", a.base.Host, err)
		}
		return nil, fail(exitConnect, "", "cannot reach %s: %w", a.base.Host, err)
	}
	return answer, nil
}

// decode reads an answer, or a part of one. It passes over fields of another type
// than MirrorMQ's: a RabbitMQ may have them where we don't look, as [] for the
// channel of a consumer that is about to go.
func decode(text []byte, v any) error {
	err := json.Unmarshal(text, v) // It reads all else, too.
	var mistyped *json.UnmarshalTypeError
	if errors.As(err, &mistyped) && mistyped.Field != "" {
		return nil
	}
	return err
}

// refused is the error of an answer that is none of those that were hoped for.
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
		if kind == "not_authorised" { // Who is known, and may not.
			return fail(exitRefused, "an administrator says who may do what: mirrormq user tags",
				"%s does not let user %q do that: %s", a.base.Host, a.user, reason)
		}
		return fail(exitRefused, "check user and password in --api; guest may log in over loopback only",
			"%s refused the login of user %q", a.base.Host, a.user)
	case http.StatusNotFound:
		if kind != "" && reason != "Not Found" { // which tells nothing
			return fail(exitNotFound, "", "%s", reason)
		}
		return fail(exitNotFound, "", "%s has no %s", a.base.Host, path)
	}
	return fmt.Errorf("%s answered %s", a.base.Host, answer.Status)
}

// reasonOf is what an error object of the API says: its kind, and why.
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
