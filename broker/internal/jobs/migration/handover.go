package migration

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/federation"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/pumps"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/migration/copier"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/migration/oldbroker"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/linkstate"
	"github.com/mirrormq/mirrormq/internal/model/objects"
	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// This file takes the old broker's shovels and federation links over. The finish does this in turn:
//
//  1. It stores the links in a note.
//  2. It starts the upstreams here: see copier.Link.IsUpstream.
//  3. It waits until they run, and until the old links have emptied their queues at the upstreams.
//  4. It deletes the links at the old broker.
//  5. After the last drain, it starts the shovels.
//
// This cluster can't simply continue with an old link's upstream queue, because RabbitMQ deletes that
// queue when the link stops.

const linksNote = "links"

// handover is the content of linksNote. Its JSON is a stored format.
type handover struct {
	copier.Handover
	Feeds []oldbroker.Feed
	// OldNames holds the names that the old cluster may have given to its upstream queues.
	OldNames []string
	// Stopping is set before the first link is deleted at the old broker.
	Stopping bool
}

// handover returns an empty value before the finish has stored one.
func (s *session) handover() *handover {
	h := &handover{}
	_ = json.Unmarshal([]byte(s.note(linksNote)), h) // The note may be empty.
	return h
}

// takesLinks reports whether the finish can take the old broker's links over.
func (s *session) takesLinks(ctx context.Context) (bool, error) {
	if !s.old.HasAMQP() || !s.old.HasAPI() {
		return false, nil
	}
	return s.old.IsAdministrator(ctx)
}

// planHandover returns an empty plan if the finish can't take the links over.
func (s *session) planHandover(ctx context.Context) (h *handover, err error) {
	h = &handover{}
	if takes, err := s.takesLinks(ctx); !takes {
		return h, err
	}
	if h.OldNames, err = s.old.ClusterNames(ctx); err != nil {
		return h, err
	}
	if h.Feeds, err = s.old.Feeds(ctx); err != nil {
		return h, err
	}
	return h, withCopier(s, func(c *copier.Copier) (err error) {
		h.Handover, err = c.PlanHandover(ctx, len(h.Feeds) > 0, h.OldNames)
		return err
	})
}

// obstacle names a running link that the finish can't take over, and says what to do. It returns "" if there
// is none.
func (h *handover) obstacle() string {
	i := slices.IndexFunc(h.Links, func(l copier.Link) bool { return l.Stays() && !l.Idle })
	if i < 0 {
		return ""
	}
	l, remedy := h.Links[i], "Move that link yourself"
	if !l.IsUpstream() {
		remedy = "At the old broker, bind a durable queue to the exchange, and add a shovel that reads that queue. " +
			"Delete the first shovel once its temporary queue is empty"
	}
	return fmt.Sprintf("%s the %s, because %s. %s", apitypes.LinkObstacle, l, l.Obstacle(), remedy)
}

// obstacleWatch finds the obstacle for the status. A plan reads all definitions, and connects to the ends of
// the links. So the watch plans when only links remain, and repeats that only until the way is clear.
type obstacleWatch struct {
	text    string
	planned time.Time
	isClear bool
}

func (o *obstacleWatch) find(ctx context.Context, s *session, v *survey) string {
	if !v.links || len(v.clients) > 0 {
		*o = obstacleWatch{}
	} else if !o.isClear && time.Since(o.planned) >= s.timing.Quiet {
		h, err := s.planHandover(ctx)
		o.planned = time.Now()
		if err == nil {
			o.text = h.obstacle()
			o.isClear = o.text == ""
		}
	}
	return o.text
}

// checkHandover returns an error if a link would keep the last drain from ending.
func (s *session) checkHandover(ctx context.Context) error {
	h, err := s.planHandover(ctx)
	if obstacle := h.obstacle(); obstacle != "" {
		return apitypes.WithKind(apitypes.KindLinkObstacle, errors.New(obstacle))
	} else if err == nil && len(h.Links) == 0 {
		return errOwnLinks
	}
	return err
}

var errOwnLinks = errors.New("the old broker still runs shovels or federation links that the finish can't stop: " +
	"request the drain, force the finish once the migration is ready, and then delete them there at once")

// handOver makes one try to end the phase in which position.Links is set. The bridges run meanwhile.
func (d *driver) handOver(ctx context.Context, r *record, v *survey) error {
	if d.upSince.IsZero() || (v.down != "" && !r.Forced) {
		d.upSince = time.Now()
	}
	// A link needs a moment to start, and to return after the loss of a node.
	patient := time.Since(d.upSince) < d.timing.Quiet
	problem := errors.New(v.down)
	if v.down == "" || r.Forced {
		problem = d.stopOldLinks(ctx, patient, r.Forced && !patient)
	}
	if problem != nil && (patient || !r.Forced) {
		d.show("the shovels and federation links are being taken over: "+problem.Error(), v.down)
		return base.Sleep(ctx, d.timing.Poll)
	}
	return d.change(ctx, r.position, func(r *record) {
		r.Links = false
		if problem != nil {
			r.addRemarks("some links were not stopped at the old broker: " + problem.Error())
		}
	})
}

// stopOldLinks does the steps 1 to 4. If forced, it stops the shovels even though the upstreams must go on.
func (d *driver) stopOldLinks(ctx context.Context, patient, forced bool) (err error) {
	h := d.handover()
	if len(h.Links) == 0 {
		if h, err = d.planHandover(ctx); err != nil || len(h.Links) == 0 {
			return err
		}
		if i := slices.IndexFunc(h.Links, func(l copier.Link) bool { return l.Idle }); i >= 0 && patient {
			return fmt.Errorf("the %s does not run at the old broker", h.Links[i])
		}
		if err := d.saveNote(ctx, linksNote, encode(h)); err != nil {
			return err
		}
	}
	if !d.overlapping {
		if err := withCopier(d.session, func(c *copier.Copier) error { return c.StartOverlap(ctx) }); err != nil {
			return err
		}
		d.overlapping, d.upSince, forced = true, time.Now(), false
	}
	unproven := d.twice(ctx, func() error { return d.checkOverlap(ctx, h) })
	if unproven != nil && !forced {
		return unproven
	}
	h.Stopping = true
	if err := d.saveNote(ctx, linksNote, encode(h)); err != nil {
		return err
	}
	for _, l := range h.Links {
		if !l.Stays() && (unproven == nil || !l.IsUpstream()) {
			if err := d.deleteOldLink(ctx, l); err != nil {
				return err
			}
		}
	}
	return unproven
}

// twice repeats a check after a pause, in which a link can pass the messages that it has received.
func (d *driver) twice(ctx context.Context, check func() error) error {
	if err := check(); err != nil {
		return err
	}
	return cmp.Or(base.Sleep(ctx, d.timing.Look), check())
}

// checkOverlap returns nil if no message is lost when the upstreams stop at the old broker.
func (d *driver) checkOverlap(ctx context.Context, h *handover) error {
	var here []apitypes.Link
	if err := d.getHere(ctx, "links", &here); err != nil {
		return err
	}
	for _, l := range h.Links {
		if l.Stays() || !l.IsUpstream() {
			continue
		}
		if has, err := d.old.HasParameter(ctx, l.Parameter); err != nil {
			return err
		} else if !has { // An earlier attempt has stopped it.
			continue
		}
		for _, m := range here {
			if belongsTo(&m, l) && m.State != apitypes.LinkRunning {
				return fmt.Errorf("the %s does not run in this cluster%s", l, because(m.Reason))
			}
		}
		if err := cmp.Or(d.old.CheckAlarms(ctx), d.checkFeeds(ctx, h, l, h.OldNames, []string{d.clusterName()})); err != nil {
			return err
		}
	}
	return nil
}

// belongsTo reports whether a link of this cluster comes from an upstream.
func belongsTo(m *apitypes.Link, upstream copier.Link) bool {
	return m.Vhost == upstream.Vhost && federation.ShowsUpstream(m.Upstream, cmp.Or(m.Source.Exchange, m.Source.Queue), upstream.Name)
}

func (s *session) clusterName() (name string) {
	s.copying.Metadata.View(func(state *topology.State) { name = state.ClusterName() })
	return name
}

// upstreamQueue is the queue that a federated exchange of some cluster has at its upstream.
type upstreamQueue struct {
	cluster, text    string
	ready, consumers int
}

type feedQueues map[oldbroker.Feed][]upstreamQueue

// upstreamQueues returns the existing queues of the given clusters, for each feed of an upstream.
func (s *session) upstreamQueues(ctx context.Context, h *handover, l copier.Link, clusters []string) (feedQueues, error) {
	feeds := slices.DeleteFunc(slices.Clone(h.Feeds), func(f oldbroker.Feed) bool {
		return f.Vhost != l.Vhost || !federation.ShowsUpstream(f.Upstream, f.Source, l.Name)
	})
	if len(feeds) == 0 || !l.IsUpstream() {
		return nil, nil
	}
	a := &link.Attempt{ID: linkstate.LinkID{Vhost: l.Vhost, Kind: linkID.Kind}, Owner: s.attempt.Owner, Config: s.attempt.Config}
	end, err := pumps.Dial(ctx, a, l.URIs())
	if err != nil {
		return nil, err
	}
	defer end.Close()
	if end.Local { // The upstream is the old broker itself, so the drain covers those queues.
		return nil, nil
	}
	found := make(feedQueues)
	for _, f := range feeds {
		found[f] = nil
		for _, cluster := range clusters {
			name := f.Queue(cluster, end.Vhost)
			if q, err := end.FindQueue(name); err != nil {
				return nil, end.Explain(err)
			} else if q != nil {
				text := fmt.Sprintf("the queue '%s' at %s", name, end.URI)
				found[f] = append(found[f], upstreamQueue{cluster, text, q.Messages, q.Consumers})
			}
		}
	}
	return found, nil
}

// checkFeeds returns nil if the cluster that stays consumes at an upstream, and the leaving cluster has
// emptied its queues there. Each cluster is given by its names.
func (s *session) checkFeeds(ctx context.Context, h *handover, l copier.Link, leaving, staying []string) error {
	found, err := s.upstreamQueues(ctx, h, l, slices.Concat(leaving, staying))
	for f, queues := range found {
		var leaves, stays bool
		for _, q := range queues {
			switch isLeaving := slices.Contains(leaving, q.cluster); {
			case isLeaving && slices.Contains(staying, q.cluster):
				return fmt.Errorf("both clusters use %s: give this cluster another name", q.text)
			case isLeaving && q.ready > 0:
				return fmt.Errorf("%s still has %s", q.text, base.Plural(uint64(q.ready), "message"))
			default:
				leaves, stays = leaves || isLeaving, stays || (!isLeaving && q.consumers > 0)
			}
		}
		if !stays || (!leaves && f.Running) {
			return fmt.Errorf("the %s does not have a queue of each cluster for the exchange '%s'", l, f.Exchange)
		}
	}
	return err
}

// leftAtUpstreams names the queues that no link uses any more. It gives a renamed link the time to
// empty and delete its former queue.
func (d *driver) leftAtUpstreams(ctx context.Context) (remarks []string) {
	h := d.handover()
	unused := slices.DeleteFunc(append(h.OldNames, h.Interim), func(name string) bool { return name == "" || name == d.clusterName() })
	for end := time.Now().Add(3 * d.timing.Quiet); ; remarks = nil {
		for _, l := range h.Taken() {
			found, err := d.upstreamQueues(ctx, h, l, unused)
			if err != nil {
				remarks = append(remarks, fmt.Sprintf("the %s may keep queues 'federation: … -> NAME' for the names %q: %v", l, unused, err))
			}
			for _, queues := range found {
				for _, q := range queues {
					remarks = append(remarks, q.text+" has no link any more, and may keep filling: check its messages, and delete it")
				}
			}
		}
		if len(remarks) == 0 || time.Now().After(end) || base.Sleep(ctx, d.timing.Look) != nil {
			return remarks
		}
	}
}

// giveLinksBack undoes the handover. If it fails and forced is set, this cluster keeps the links.
func (d *driver) giveLinksBack(ctx context.Context, forced bool) error {
	h := d.handover()
	restore := func() error {
		mayBeDeleted := d.note(deletingNote) != ""
		for _, l := range h.Taken() {
			if mayBeDeleted && l.IsUpstream() {
				continue
			}
			if err := d.old.RestoreParameter(ctx, l.Parameter); err != nil {
				return err
			}
		}
		if mayBeDeleted {
			return errLateDeletion
		}
		for _, l := range h.Links {
			var here parameters.Parameter
			d.metadata.View(func(s *topology.State) { here = objects.ByKey(s.Parameters().All())[l.Key()] })
			if here.Owner != "" {
				if err := d.checkFeeds(ctx, h, l, []string{d.clusterName()}, h.OldNames); err != nil {
					return err
				}
			}
		}
		return nil
	}
	var err error
	if h.Stopping {
		err = d.twice(ctx, restore)
	}
	if err != nil && !forced {
		return err
	}
	return cmp.Or(withCopier(d.session, func(c *copier.Copier) error { return c.UndoHandover(ctx, err == nil) }), err)
}
