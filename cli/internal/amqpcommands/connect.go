package amqpcommands

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	neturl "net/url"
	"os"
	"strings"
	"sync"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/brokerurl"
	"github.com/mirrormq/mirrormq/cli/internal/diagnose"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/client"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// closeTimeout is how long a connection may still write after the command is interrupted. That is long
// enough to send acks, and short enough that a blocked broker can't make the command hang.
const closeTimeout = 5 * time.Second

// amqpFlags are the flags of every command that speaks AMQP.
func amqpFlags(more ...cli.Flag) []cli.Flag {
	return append([]cli.Flag{
		brokerurl.URLFlag(),
		&cli.StringFlag{Name: "vhost", Usage: "work in `VHOST`", DefaultText: "the vhost of --url, or /"},
		&cli.DurationFlag{
			Name: "connect-timeout", EnvVars: []string{"MIRRORMQ_CONNECT_TIMEOUT"}, Value: 10 * time.Second,
			Usage: "how long to wait for each broker",
		},
	}, more...)
}

// urlsOf returns the AMQP URLs of the command's brokers, with the vhost of --vhost if that is given.
func urlsOf(c *cli.Context) ([]string, error) {
	vhost := c.String("vhost")
	urls, err := brokerurl.URLs(c.Context, c)
	for i, text := range urls {
		if u, err := neturl.Parse(text); err == nil && vhost != "" {
			u.Path, u.RawPath = "/"+vhost, "/"+neturl.PathEscape(vhost)
			urls[i] = strings.ReplaceAll(u.String(), ",", "%2C") // A comma separates the URLs of a list.
		}
	}
	return urls, err
}

// session is one AMQP connection with one channel.
type session struct {
	*amqp091.Channel
	conn    *amqp091.Connection
	vhost   string
	release func() bool // stops watching the context

	raw struct {
		sync.Mutex
		conn net.Conn
	}
}

// connect opens a session with the first broker of --url that accepts it. If a broker refuses the
// login, connect tries the remaining brokers until a second broker refuses. One refusal does not prove
// that the login is wrong: a dying broker closes the socket just like a broker that refuses a login.
func connect(c *cli.Context) (*session, error) {
	if err := checkNames(c); err != nil {
		return nil, err
	}
	urls, err := urlsOf(c)
	if err != nil {
		return nil, err
	}
	var errs []error
	var refused error
	for _, url := range urls {
		s, err := dial(c, url)
		if err == nil {
			return s, nil
		}
		f := exit.Classify(err)
		switch {
		case c.Context.Err() != nil, f.Code == exit.Refused && refused != nil:
			return nil, err
		case f.Code == exit.Refused:
			refused = err
		case f.Code != exit.Connect:
			return nil, err
		}
		errs = append(errs, err)
	}
	if refused != nil {
		return nil, refused
	}
	return nil, &exit.Error{Code: exit.Connect, Err: errors.Join(errs...), Hint: exit.ConnectHint}
}

func dial(c *cli.Context, url string) (*session, error) {
	ctx, timeout := c.Context, c.Duration("connect-timeout")
	uri, err := amqp091.ParseURI(url)
	if err != nil {
		if _, is := errors.AsType[*neturl.Error](err); is { // Replace this error, because it quotes the URL with its password.
			err = errors.New("it can't be read; in a password write %2F for a /, %40 for an @")
		}
		return nil, exit.Errorf(exit.Usage, "URLs look like "+brokerurl.DefaultURL, "--url: %w", err)
	}
	s := &session{vhost: uri.Vhost}
	host, _ := os.Hostname() // The host name is only informative.
	config := amqp091.Config{
		Properties: amqp091.NewConnectionProperties(),
		Dial: func(network, at string) (net.Conn, error) {
			d := net.Dialer{Timeout: timeout}
			conn, err := d.DialContext(ctx, network, at)
			if err != nil {
				return nil, err
			}
			s.raw.Lock()
			s.raw.conn = conn
			s.raw.Unlock()
			// The library clears the deadline once the connection is open.
			return conn, conn.SetDeadline(time.Now().Add(timeout))
		},
	}
	config.Properties["product"] = "mirrormq"
	config.Properties["version"] = c.App.Version
	config.Properties[entry.StrictDeclareProperty] = true
	config.Properties[entry.VisitorKey] = true // The messages that "get" doesn't remove return at no cost.
	config.Properties.SetClientConnectionName(fmt.Sprintf("mirrormq %d@%s", os.Getpid(), host))
	// An interrupted command must exit even if the broker has stopped reading.
	s.release = context.AfterFunc(ctx, func() { s.abort(closeTimeout) })
	stop := brokerurl.OnHTTP(ctx, []string{url}, s.cut)
	s.conn, err = amqp091.DialConfig(url, config)
	stop()
	if err == nil {
		s.Channel, err = s.conn.Channel()
	}
	if err != nil {
		s.close()
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		return nil, dialError(net.JoinHostPort(uri.Host, fmt.Sprint(uri.Port)), uri, err)
	}
	return s, nil
}

// dialError distinguishes a broker that refuses the connection from an unreachable broker.
func dialError(broker string, uri amqp091.URI, err error) error {
	var reply *amqp091.Error
	switch {
	case !errors.As(err, &reply):
	case reply.Code == amqp091.AccessRefused:
		return exit.Errorf(exit.Refused, "check user and password in --url or MIRRORMQ_URL; guest may log in over loopback only",
			"%s refused the login of user %q", broker, uri.Username)
	case reply.Code == amqp091.NotAllowed && client.KindOf(err) == client.KindLimitReached:
		return exit.Errorf(exit.Refused, exit.LimitHint, "%s refused another connection: %s", broker, reply.Reason)
	case reply.Code == amqp091.NotAllowed && client.KindOf(err) == client.KindNoPermission:
		return exit.Errorf(exit.Refused, exit.PermitHint(uri.Username, uri.Vhost), "%s refused vhost %q: %s", broker, uri.Vhost, reply.Reason)
	case reply.Code == amqp091.NotAllowed, errors.Is(err, amqp091.ErrVhost):
		return exit.Errorf(exit.Refused, "name the vhost with --vhost, or as the path of --url; see mirrormq vhost list, or create it: "+
			ui.CommandLine("vhost add", "", []string{uri.Vhost}), "%s refused vhost %q: %s", broker, uri.Vhost, reply.Reason)
	}
	return exit.Errorf(exit.Connect, "", "cannot connect to %s: %w", broker, err)
}

// abort sets a write deadline, so that blocked writes fail after d.
func (s *session) abort(d time.Duration) {
	s.raw.Lock()
	defer s.raw.Unlock()
	if s.raw.conn != nil {
		_ = s.raw.conn.SetWriteDeadline(time.Now().Add(d)) // This fails only if the socket is closed.
	}
}

// cut closes the socket, so that a handshake fails at once.
func (s *session) cut() {
	s.raw.Lock()
	defer s.raw.Unlock()
	if s.raw.conn != nil {
		_ = s.raw.conn.Close() // The handshake reports the failure.
	}
}

// close closes the connection, and waits at most closeTimeout for the broker's reply.
func (s *session) close() {
	if s.conn != nil {
		_ = s.conn.CloseDeadline(time.Now().Add(closeTimeout)) // An error no longer matters.
	}
	s.release()
}

// withSession runs fn with a session that is closed afterwards.
func withSession(c *cli.Context, fn func(*session) error) error {
	s, err := connect(c)
	if err != nil {
		return err
	}
	defer s.close()
	return fn(s)
}

// capabilities returns what the broker has announced.
func (s *session) capabilities() amqp091.Table {
	capabilities, _ := s.conn.Properties["capabilities"].(amqp091.Table)
	return capabilities
}

// dialClient connects an SDK client to the first of the command's brokers that accepts it.
func dialClient(c *cli.Context) (*client.Client, error) {
	urls, err := urlsOf(c)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(c.Context)
	defer cancel()
	defer brokerurl.OnHTTP(ctx, urls, cancel)()
	host, _ := os.Hostname() // The host name is only informative.
	connected, err := client.Dial(ctx, strings.Join(urls, ","), client.Config{
		Name: fmt.Sprintf("mirrormq %d@%s", os.Getpid(), host), DialTimeout: c.Duration("connect-timeout"), InOrder: true,
	})
	switch {
	case err == nil:
		return connected, nil
	case ctx.Err() != nil && c.Context.Err() == nil:
		return nil, exit.Errorf(exit.Connect, exit.ConnectHint, "cannot connect: the port speaks HTTP")
	}
	return nil, connectError(c.Context, err)
}

// withClient runs fn with an SDK client, and closes the client afterwards. If the client loses its
// broker, it reconnects to another broker of --url. The client has one connection for each role
// (publishing or consuming). withClient prints the state changes of the given role's connection to
// standard error.
func withClient(c *cli.Context, role client.Role, fn func(*client.Client) error) error {
	connected, err := dialClient(c)
	if err != nil {
		return err
	}
	var told sync.WaitGroup
	states := connected.Watch()
	var refusal error
	told.Go(func() {
		if refusal = tellStates(c, role, states); refusal != nil {
			now, cancel := context.WithCancel(c.Context)
			cancel()
			_ = connected.Close(now) // This ends fn. The refusal is the error to report.
		}
	})
	err = fn(connected)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(c.Context), closeTimeout)
	defer cancel()
	if c.Context.Err() != nil || err != nil {
		cancel() // fn has already waited as long as needed.
	}
	closing := connected.Close(ctx)
	if err == nil && c.Context.Err() == nil {
		err = closing
	}
	told.Wait()
	return cmp.Or(refusal, err)
}

// tellStates prints when the connection is lost, restored, blocked or unblocked, until the client
// is closed. It returns early, with an error, if a limit on channels causes the first loss, because the client
// would reconnect in a loop. After another loss the limit may still count the lost channels, so waiting helps.
func tellStates(c *cli.Context, role client.Role, states <-chan client.Status) error {
	say := ui.StatusPrinter(c.App.ErrWriter)
	last, explained := client.Connected, false
	isFirstLoss := true
	for s := range states {
		if s.State == client.Connecting && s.Reason != nil {
			_, isDial := errors.AsType[*client.ConnectError](s.Reason)
			if isFirstLoss && !isDial && s.Kind == client.KindLimitReached {
				return exit.Errorf(exit.Refused, exit.LimitHint, "%s refused a channel: %s", s.Broker, whyLost(s.Reason))
			}
			isFirstLoss = false
		}
		if s.Role != role || s.State == client.Closed {
			continue
		}
		switch {
		case s.State == client.Connecting && last != client.Connecting:
			say("lost the connection to %s (%s); trying again", s.Broker, whyLost(s.Reason))
			explained = explained || tellCause(c, say, s.Reason)
		case s.State == client.Connected && last == client.Connecting:
			say("connected to %s", s.Broker)
		case s.State == client.Blocked:
			say("the broker blocks publishers: %v", s.Reason)
		case s.State == client.Connected && last == client.Blocked:
			say("the broker takes messages again")
		}
		last = s.State
	}
	return nil
}

// tellCause prints why the broker has given up on a request, and reports whether it found a cause. A
// command that keeps trying would otherwise never get to tell it.
func tellCause(c *cli.Context, say func(string, ...any), lost error) bool {
	if reply, is := errors.AsType[*amqp091.Error](lost); !is || reply.Code != amqp091.InternalError {
		return false
	}
	cause := diagnose.OfCluster(c)
	if cause != nil {
		say("%s; %s", cause.Text, ui.AsTyped(cause.Hint))
	}
	return cause != nil
}

// whyLost returns the text of err without the AMQP reply code.
func whyLost(err error) string {
	if reply, is := errors.AsType[*amqp091.Error](err); is {
		return reply.Reason
	}
	return err.Error()
}

// connectError adds an exit code to an error from client.Dial.
func connectError(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	var errs []error
	for _, err := range unjoin(err) {
		var refused *client.ConnectError
		if !errors.As(err, &refused) {
			return exit.Errorf(exit.Usage, "URLs look like "+brokerurl.DefaultURL, "--url: %w", err)
		}
		err = dialError(refused.Broker, amqp091.URI{Username: refused.User, Vhost: refused.Vhost}, refused.Err)
		if !exit.HasCode(err, exit.Connect) {
			return err
		}
		errs = append(errs, err)
	}
	return &exit.Error{Code: exit.Connect, Err: errors.Join(errs...), Hint: exit.ConnectHint}
}

// unjoin returns the errors that errors.Join has joined.
func unjoin(err error) []error {
	if joined, is := err.(interface{ Unwrap() []error }); is {
		return joined.Unwrap()
	}
	return []error{err}
}
