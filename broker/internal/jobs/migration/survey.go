package migration

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/pumps"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/migration/copier"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/migration/oldbroker"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// survey is one reading of the leaving side's management API. It shows what the bridges can't see.
type survey struct {
	mode    mode
	began   time.Time
	clients []apitypes.MigrationClient
	// hasClients is false if the side does not list its connections.
	hasClients bool
	// links is set if the old broker runs links that the finish will take over.
	links bool
	// obstacle names one of those links that makes the finish refuse, or is "".
	obstacle string
	// vhosts lists the selected vhosts of the old broker.
	vhosts []string
	// nodesDown names the old broker's nodes that are down.
	nodesDown []string
	// down says which node or queue of the old broker is down, and what to do. Every count of such a
	// broker may be a false 0.
	down string
	// The remaining fields are read only during a drain.
	queues []surveyedQueue
	// listed holds all queues that the old broker lists. It is nil without such a list.
	listed  map[queueKey]bool
	delayed string // describes delayed messages, or says why they can't be counted
	err     error
}

type surveyedQueue struct {
	queueKey
	ready, unacked uint64
	held           uint64 // see oldbroker.Queue
	uncounted      bool   // The statistics lack a queue that is new or down.
}

func (k queueKey) String() string { return fmt.Sprintf("queue '%s' in vhost '%s'", k.name, k.vhost) }

func (s *session) survey(ctx context.Context, m mode) *survey {
	v := &survey{mode: m, began: time.Now()}
	v.readClients(ctx, s)
	if v.err == nil && !m.back {
		v.readNodes(ctx, s.old)
		v.vhosts, v.err = s.old.Vhosts(ctx)
	}
	switch {
	case v.err != nil || !m.drain:
	case m.back:
		v.err = v.readHere(ctx, s)
	case s.old.HasAPI():
		v.err = v.readOld(ctx, s.old)
	}
	return v
}

// readClients reads the connections of the leaving side, without the migration's own.
func (v *survey) readClients(ctx context.Context, s *session) {
	if v.mode.back {
		var all []apitypes.Connection
		v.err = s.getHere(ctx, "connections?columns=vhost,user,user_provided_name,peer_host", &all)
		for _, c := range all {
			if slices.Contains(s.vhosts, c.Vhost) && !strings.HasPrefix(c.UserName, link.MigrationConnection) {
				v.clients = append(v.clients, apitypes.MigrationClient{Name: c.UserName, User: c.User, Vhost: c.Vhost, Address: c.PeerHost})
			}
		}
		v.hasClients = v.err == nil
		return
	}
	all, err := s.old.Connections(ctx)
	if errors.Is(err, oldbroker.ErrUnavailable) {
		return
	}
	if s.counts == nil && slices.ContainsFunc(all, func(c oldbroker.Connection) bool { return c.Bare }) {
		v.clients, v.hasClients, v.err = s.clientsOfLink(ctx)
		return
	}
	all = s.own.others(all)
	if err == nil && !v.mode.last {
		all, v.links = s.withoutLinks(ctx, all)
	} else if err == nil {
		all = slices.DeleteFunc(all, func(c oldbroker.Connection) bool { return c.Internal && s.isLeaked(ctx, c) })
	}
	for _, c := range all {
		v.clients = append(v.clients, apitypes.MigrationClient{Name: c.ClientName, User: c.User, Vhost: c.Vhost, Address: c.Host})
	}
	v.hasClients, v.err = err == nil, err
}

// withoutLinks removes the connections of the links that the finish will take over, and reports whether
// such links run. A shovel with the protocol local has no connection.
func (s *session) withoutLinks(ctx context.Context, all []oldbroker.Connection) (clients []oldbroker.Connection, found bool) {
	if takes, _ := s.takesLinks(ctx); !takes { // After an error, the links count as clients.
		return all, false
	}
	shovels, _ := s.old.RunningLinks(ctx, parameters.ShovelComponent) // Their internal connections show them too.
	names := make(map[string]bool)
	for shovel := range shovels {
		if shovel.Vhost == "" { // The API can't stop a shovel of the configuration file.
			return all, false
		} else if slices.Contains(s.vhosts, shovel.Vhost) {
			names["Shovel "+shovel.Name] = true
		}
	}
	clients = slices.DeleteFunc(all, func(c oldbroker.Connection) bool { return c.Internal || names[c.ClientName] })
	return clients, len(names) > 0 || len(clients) < len(all)
}

// isLeaked reports whether an internal connection belongs to a link that the finish has deleted. RabbitMQ
// sometimes keeps such a connection for good. After an error, the connection counts as a client.
func (s *session) isLeaked(ctx context.Context, c oldbroker.Connection) bool {
	h := s.handover()
	i := slices.IndexFunc(h.Links, func(l copier.Link) bool { return l.Vhost == c.Vhost && l.NamesConnection(c.ClientName) })
	if i < 0 || !h.Stopping {
		return false
	}
	for _, component := range []string{parameters.ShovelComponent, parameters.UpstreamComponent} {
		running, err := s.old.RunningLinks(ctx, component)
		if err != nil {
			return false
		}
		for link := range running {
			if link.Vhost == c.Vhost || link.Vhost == "" { // A shovel of the configuration file may use any vhost.
				return false
			}
		}
	}
	has, err := s.old.HasParameter(ctx, h.Links[i].Parameter)
	return err == nil && !has
}

// clientsOfLink returns the clients that the link has last seen. A request needs them if the old broker
// lists no client names, because only the link knows the addresses of its connections.
func (s *session) clientsOfLink(ctx context.Context) (clients []apitypes.MigrationClient, known bool, err error) {
	var status apitypes.Migration
	if err = s.getHere(ctx, "migration", &status); err == nil && status.ClientCount == unknownClients {
		err = errors.New("the migration has not counted them yet: try again in a moment")
	}
	return status.Clients, err == nil, err
}

// readNodes sets no error, because a forced finish must get past nodes that don't answer.
func (v *survey) readNodes(ctx context.Context, old *oldbroker.Client) {
	var err error
	if _, v.nodesDown, err = old.Nodes(ctx); err != nil {
		v.down = "the old broker does not tell whether its nodes are up: " + err.Error()
	} else if len(v.nodesDown) > 0 {
		v.down = fmt.Sprintf("node %s of the old broker is down or partitioned, and may hold messages: start it, or remove it from its cluster",
			strings.Join(v.nodesDown, ", node "))
	}
}

func (v *survey) readOld(ctx context.Context, old *oldbroker.Client) error {
	queues, err := old.Queues(ctx)
	if err != nil {
		return err
	}
	v.listed = make(map[queueKey]bool, len(queues))
	for _, q := range queues {
		key := queueKey{q.Vhost, q.Name}
		v.listed[key] = true
		if !q.IsBridged() {
			continue
		}
		v.queues = append(v.queues, surveyedQueue{queueKey: key, ready: q.Ready, unacked: q.Unacked, held: q.Held, uncounted: !q.Counted})
		if q.IsDown() && v.down == "" {
			v.down = fmt.Sprintf("%s has the state %s at the old broker, and may hold messages: repair it, or delete it", key, q.State)
		}
	}
	exchanges, unasked, err := old.DelayedOnAllNodes(ctx)
	if len(unasked) > 0 {
		v.delayed = fmt.Sprintf("node %s may hold delayed messages, which only its own management API counts: "+
			"run the command again with every node in --from or --from-api", strings.Join(unasked, ", node "))
	}
	for _, x := range exchanges {
		if x.Delayed > 0 {
			v.delayed = fmt.Sprintf("exchange '%s' in vhost '%s' holds %s", x.Name, x.Vhost, base.Plural(x.Delayed, "delayed message"))
		}
	}
	return err
}

func (v *survey) readHere(ctx context.Context, s *session) error {
	var queues []apitypes.Queue
	err := s.getHere(ctx, "queues?columns=vhost,name,type,durable,exclusive,auto_delete,messages_ready,messages_unacknowledged,messages_delayed", &queues)
	for _, q := range queues {
		record := topology.Queue{Name: q.Name, Durable: q.Durable, Exclusive: q.Exclusive, AutoDelete: q.AutoDelete}
		if slices.Contains(s.vhosts, q.Vhost) && !record.IsTemporary() && q.Type != "stream" && !pumps.IsHelper(q.Name) {
			v.queues = append(v.queues, surveyedQueue{queueKey: queueKey{q.Vhost, q.Name}, ready: q.Ready, unacked: q.Unacked})
			if q.Delayed > 0 { // A bridge takes these messages when they are due.
				v.delayed = fmt.Sprintf("%s holds %s", queueKey{q.Vhost, q.Name}, base.Plural(q.Delayed, "delayed message"))
			}
		}
	}
	return err
}

func (v *survey) clientCount() int {
	if !v.hasClients {
		return unknownClients
	}
	return len(v.clients)
}

// factsOf combines a survey with the figures of the bridges. It is a pure function.
func factsOf(v *survey, queues []apitypes.MigrationQueue, complete bool) facts {
	f := facts{clients: v.clientCount(), links: v.links, obstacle: v.obstacle, surveyed: v.began, counted: v.began, remaining: v.down}
	if v.err != nil {
		f.uncounted = leavingSide(v.mode.back) + " does not answer"
	} else if !complete {
		f.uncounted = "the queues are being counted"
	}
	bridged := make(map[queueKey]bool, len(queues))
	for _, q := range queues {
		key, ready, passed, consumers := queueKey{q.Vhost, q.Name}, q.There, q.Moved, q.ConsumersThere
		if v.mode.back {
			ready, passed, consumers = q.Here, q.Returned, q.ConsumersHere
		}
		bridged[key], f.passed = true, f.passed+passed
		if consumers > 0 && f.consumed == "" {
			f.consumed = fmt.Sprintf("%s still has %s at %s", key, base.Plural(uint64(consumers), "consumer"), leavingSide(v.mode.back))
		}
		switch {
		case q.Checked.IsZero() && q.Problem != "": // The queue may be down for good, so a forced finish must get past it.
			f.remaining = cmp.Or(f.remaining, fmt.Sprintf("%s can't be counted: %s", key, q.Problem))
			continue
		case q.Checked.IsZero() && f.uncounted == "":
			f.uncounted = fmt.Sprintf("%s is not counted yet", key)
		case ready+q.InFlight > 0 && f.remaining == "":
			f.remaining = fmt.Sprintf("%s has %s left%s", key, base.Plural(ready+q.InFlight, "message"), because(q.Problem))
		case v.listed != nil && !v.listed[key] && !q.Missing && f.remaining == "": // Without statistics, RabbitMQ omits a queue that is down.
			f.remaining = fmt.Sprintf("%s is missing in the old broker's list of queues, so it may be down: repair it, or delete it", key)
		}
		if ready > 0 && q.Problem == "" && f.movable == "" {
			f.movable = fmt.Sprintf("%s has %s left", key, base.Plural(ready, "message"))
		}
		if q.Checked.Before(f.counted) {
			f.counted = q.Checked
		}
	}
	f.remaining = cmp.Or(f.remaining, v.outOfReach(bridged))
	return f
}

// outOfReach returns "" if the management API proves that all queues are empty, and else says why not.
// The counts of the bridges prove nothing alone: they omit unacked and held messages, and RabbitMQ
// answers 0 for a quorum queue without a leader.
func (v *survey) outOfReach(bridged map[queueKey]bool) string {
	for _, q := range v.queues {
		switch {
		case !bridged[q.queueKey] && q.ready+q.unacked > 0:
			return fmt.Sprintf("%s has %s and no bridge: declare the queue on both sides", q.queueKey, base.Plural(q.ready+q.unacked, "message"))
		case !bridged[q.queueKey] && q.uncounted:
			return fmt.Sprintf("%s has no counts and no bridge yet", q.queueKey)
		case q.unacked > 0:
			return fmt.Sprintf("%s has %s", q.queueKey, base.Plural(q.unacked, "unacked message"))
		case q.held > 0:
			return fmt.Sprintf("%s holds %s, such as delayed retries, or dead letters that wait for their target", q.queueKey, base.Plural(q.held, "message"))
		case q.ready > 0:
			return fmt.Sprintf("%s has %s left, as the management API says", q.queueKey, base.Plural(q.ready, "message"))
		case q.uncounted:
			return fmt.Sprintf("%s has no counts in the management API: if that lasts, check the queue yourself, and force the finish", q.queueKey)
		}
	}
	return v.delayed
}

func because(problem string) string {
	if problem == "" {
		return ""
	}
	return ": " + problem
}
