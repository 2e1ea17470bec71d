package oldbroker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/pumps"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

const (
	defaultTimeout = 30 * time.Second
	maxURIs        = 64
	maxName        = 255 // the length of an AMQP short string
)

// Client reads the old broker. Its methods are safe from any goroutine.
type Client struct {
	config  apitypes.MigrationSource
	timeout time.Duration // of one HTTP request
	remotes []pumps.Remote
	dialed  atomic.Int32 // the index of the remote that accepted the last connection
	given   sections     // the definitions from the config; nil if the client has the management API

	apis      []apiAddress                // the addresses to try; empty with AMQP alone
	preferred atomic.Int32                // the index of the address that answered last
	http      *http.Client                // for reads
	changes   *http.Client                // for all other requests: see fence.go
	fence     func(context.Context) error // nil for a client that only reads
	logger    *slog.Logger                // set with fence
	account   atomic.Pointer[account]     // nil until the first use
}

// New checks the config, and makes no connection. Definitions or queue names in the config stand in for the
// management API. The caller must close the Client.
func New(config apitypes.MigrationSource) (*Client, error) {
	config.Vhosts = distinct(config.Vhosts)
	c := &Client{config: config, timeout: defaultTimeout}
	if len(config.URIs) > maxURIs {
		return nil, fmt.Errorf("the old broker has %d URIs: give at most %d", len(config.URIs), maxURIs)
	}
	for i, uri := range config.URIs {
		remote, err := pumps.ParseRemote(uri)
		if err != nil {
			return nil, fmt.Errorf("URI %d of the old broker is invalid: %w", i+1, err)
		}
		c.remotes = append(c.remotes, remote)
	}
	for _, name := range slices.Concat(config.Vhosts, config.Queues) {
		if name == "" || len(name) > maxName {
			return nil, fmt.Errorf("the name of a vhost or a queue must have 1 to %d bytes", maxName)
		}
	}
	var err error
	hasURL := config.API != "" && config.API != apitypes.NoAPI
	switch supplied := len(config.Definitions) > 0 || len(config.Queues) > 0; {
	case len(c.remotes) == 0 && !hasURL:
		err = errors.New("the old broker's address is missing: give its AMQP URI")
	case supplied && hasURL:
		err = errors.New("definitions and queue names replace the management API: give either them or the API's URL")
	case supplied:
		c.given, err = c.suppliedDefinitions()
	case config.API == apitypes.NoAPI:
		err = errors.New("without the management API, the queues are unknown: give a definitions file or the queues' names")
	default:
		err = c.prepareAPI()
	}
	if err != nil {
		return nil, err
	}
	return c, nil
}

// Close closes the idle HTTP connections.
func (c *Client) Close() {
	if c.http != nil {
		c.http.CloseIdleConnections()
		c.changes.CloseIdleConnections() // This ends the checks of abandoned requests.
	}
}

// HasAPI reports whether the client uses the management API.
func (c *Client) HasAPI() bool { return len(c.apis) > 0 }

// HasAMQP reports whether the client has an AMQP URI.
func (c *Client) HasAMQP() bool { return len(c.remotes) > 0 }

// amqpUser returns the name under which the migration logs in over AMQP, or "" without an AMQP URI.
func (c *Client) amqpUser() string {
	if !c.HasAMQP() {
		return ""
	}
	user, _ := c.remotes[0].Login()
	return user
}

// PasswordOf returns a user's password if the client logs in as that user, and else "".
func (c *Client) PasswordOf(user string) string {
	if c.HasAMQP() && c.amqpUser() == user {
		_, password := c.remotes[0].Login()
		return password
	}
	if c.HasAPI() && c.api().user == user {
		return c.api().password
	}
	return ""
}

// Vhosts returns the selected vhosts, sorted. It fails if a selected vhost does not exist.
func (c *Client) Vhosts(ctx context.Context) ([]string, error) {
	objects := c.given["vhosts"]
	if c.HasAPI() {
		var err error
		if objects, err = c.list(ctx, "vhosts", "name"); err != nil {
			return nil, err
		}
	}
	var names []string
	for _, vhost := range objects {
		if name := vhost.Get("name").Str; c.selects(name) {
			names = append(names, name)
		}
	}
	for _, name := range c.config.Vhosts {
		if !slices.Contains(names, name) {
			return nil, fmt.Errorf("the old broker has no vhost %q, or the user may not see it", name)
		}
	}
	slices.Sort(names)
	return names, nil
}

func (c *Client) selects(vhost string) bool {
	return len(c.config.Vhosts) == 0 || slices.Contains(c.config.Vhosts, vhost)
}

// dial connects to a vhost at the first node that answers. It begins with the node that answered last,
// because a silent node would cost a timeout for each vhost.
func (c *Client) dial(ctx context.Context, vhost string) (*pumps.End, error) {
	var failures error
	first := int(c.dialed.Load())
	for i := range c.remotes {
		next := (first + i) % len(c.remotes)
		remote := c.remotes[next]
		end, err := remote.Dial(ctx, vhost, link.MigrationConnection+" (look)")
		if err == nil {
			c.dialed.Store(int32(next))
			return end, nil
		}
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		if failures == nil {
			failures = fmt.Errorf("%s: %w", remote, err)
		} else {
			failures = fmt.Errorf("%w; %s: %w", failures, remote, err)
		}
	}
	return nil, cmp.Or(failures, errors.New("the old broker has no AMQP URI"))
}
