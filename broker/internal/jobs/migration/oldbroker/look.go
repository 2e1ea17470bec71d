package oldbroker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/pumps"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/migration/copier"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// LookConfig holds what a report needs to know about this cluster.
type LookConfig struct {
	// Preview says what this cluster would make of the old broker's definitions. It must change nothing.
	Preview func(ctx context.Context, old apitypes.OldBroker, definitions []byte) (copier.Result, error)
	// ClusterID is this cluster's id, or 0 if it has none.
	ClusterID uint64
	// FreeDisk is the number of bytes that the fullest broker can store before its disk alarm. It is
	// negative if that number is unknown.
	FreeDisk int64
}

// survey holds everything that a look has read. The report is a pure function of the survey.
type survey struct {
	LookConfig
	config apitypes.MigrationSource
	old    apitypes.OldBroker
	me     *account // nil with AMQP alone
	user   string   // the AMQP user
	vhosts []string
	// uriVhost is the vhost that the first AMQP URI names, or "".
	uriVhost string

	names          []string // see ClusterNames
	greeting       greeting // nil if no AMQP connection succeeded
	amqpFailure    error    // why the old broker refused AMQP altogether
	refusedVhosts  []string // refused over AMQP
	unreadVhosts   []string // refused by the management API
	unreadLists    []string
	definitions    sections
	preview        copier.Result
	queues         []Queue
	exchanges      []Exchange
	unaskedNodes   []string                    // for their delayed messages
	exclusive      map[apitypes.QueueName]bool // see exclusivelyConsumed
	clients        []Connection
	knowsClients   bool
	vhostLimits    map[string]int64 // max-connections
	userLimits     map[string]int64
	knowsUserLimit bool
}

// Look reads the old broker, and reports what a migration would do. It changes nothing on either side,
// except that a passive declare restarts the timer of x-expires. Something that the user may not read is
// a finding, and not an error.
func (c *Client) Look(ctx context.Context, config LookConfig) (apitypes.MigrationReport, error) {
	s := &survey{LookConfig: config, config: c.config, user: c.amqpUser()}
	if err := c.survey(ctx, s); err != nil {
		return apitypes.MigrationReport{}, err
	}
	return s.report(), nil
}

func (c *Client) survey(ctx context.Context, s *survey) (err error) {
	if s.old, err = c.Identify(ctx); err != nil {
		return err
	}
	if s.vhosts, err = c.Vhosts(ctx); err != nil {
		return err
	}
	if len(s.vhosts) == 0 {
		return errors.New("the user sees no vhost at the old broker: give the user permissions there")
	}
	s.me = c.account.Load()
	c.tryAMQP(ctx, s)
	if id, err := strconv.ParseUint(s.greeting.text("mirrormq_cluster_id"), 16, 64); err == nil && id != 0 && id == s.ClusterID {
		return errors.New("the old broker is this cluster: give the address of the broker that you want to leave")
	}
	if err := c.surveyClients(ctx, s); err != nil {
		return err
	}
	readable, err := c.readableVhosts(ctx, s)
	if err != nil || len(readable) == 0 {
		return err
	}
	if len(readable) < len(s.vhosts) {
		c = c.only(readable)
	}
	return c.surveyObjects(ctx, s)
}

// only returns a client for some of the selected vhosts. Both clients share their HTTP connections.
func (c *Client) only(vhosts []string) *Client {
	narrow := &Client{config: c.config, timeout: c.timeout, remotes: c.remotes, apis: c.apis, http: c.http}
	narrow.config.Vhosts = vhosts
	narrow.preferred.Store(c.preferred.Load())
	narrow.account.Store(c.account.Load())
	return narrow
}

// tryAMQP connects to each vhost, as the bridges will. It stops at a failure that concerns all vhosts.
func (c *Client) tryAMQP(ctx context.Context, s *survey) {
	if !c.HasAMQP() {
		return
	}
	s.uriVhost = c.remotes[0].Vhost()
	for _, vhost := range s.vhosts {
		switch g, err := c.greet(ctx, vhost); {
		case err == nil:
			s.greeting = g
		case errors.Is(err, pumps.ErrVhostRefused):
			s.refusedVhosts = append(s.refusedVhosts, vhost)
		default:
			s.amqpFailure = err
			return
		}
	}
}

// readableVhosts returns the vhosts whose objects the user may list. A monitoring user sees the names of
// all vhosts, but needs a permission to look inside one.
func (c *Client) readableVhosts(ctx context.Context, s *survey) (readable []string, err error) {
	if s.me == nil || s.me.isAdministrator() {
		return s.vhosts, nil
	}
	for _, vhost := range s.vhosts {
		switch _, err := c.list(ctx, "exchanges/"+escape(vhost), "name"); {
		case err == nil:
			readable = append(readable, vhost)
		case errors.Is(err, ErrUnavailable):
			s.unreadVhosts = append(s.unreadVhosts, vhost)
		default:
			return nil, err
		}
	}
	return readable, nil
}

// surveyClients reads the cluster's names, the connections and their limits, as far as the user may.
func (c *Client) surveyClients(ctx context.Context, s *survey) (err error) {
	if !c.HasAPI() {
		return nil
	}
	if s.names, err = c.ClusterNames(ctx); err != nil {
		return err
	}
	s.clients, err = c.Connections(ctx)
	s.knowsClients = err == nil
	if isFailure(err) {
		return err
	}
	if s.vhostLimits, err = c.ConnectionLimits(ctx, "vhost"); isFailure(err) {
		return err
	}
	s.userLimits, err = c.ConnectionLimits(ctx, "user")
	s.knowsUserLimit = err == nil
	if isFailure(err) {
		return err
	}
	return nil
}

func isFailure(err error) bool { return err != nil && !errors.Is(err, ErrUnavailable) }

func (c *Client) surveyObjects(ctx context.Context, s *survey) (err error) {
	if s.definitions, s.unreadLists, err = c.definitions(ctx); err != nil {
		return err
	}
	if s.queues, err = c.Queues(ctx); err != nil {
		return err
	}
	if s.exchanges, s.unaskedNodes, err = c.DelayedOnAllNodes(ctx); err != nil {
		return err
	}
	if c.HasAPI() {
		if s.exclusive, err = c.exclusivelyConsumed(ctx); isFailure(err) {
			return err
		} else if err != nil {
			s.unreadLists = append(s.unreadLists, "consumers")
		}
	}
	if s.preview, err = s.Preview(ctx, s.old, s.definitions.encode()); err != nil {
		return fmt.Errorf("trying the definitions: %w", err)
	}
	return nil
}

// hasQueue reports whether a bridged queue has the given name, in any vhost.
func (s *survey) hasQueue(name string) bool {
	return slices.ContainsFunc(s.queues, func(q Queue) bool { return q.Name == name && q.IsBridged() })
}
