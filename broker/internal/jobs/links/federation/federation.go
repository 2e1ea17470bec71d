package federation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/pumps"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/linkstate"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/text/shell"
)

// purposeArgument marks the queues and exchanges that a link declares for its own use. A policy never
// federates these helpers. Otherwise two clusters would federate each other's helpers without end.
const purposeArgument = pumps.PurposeArgument

// renameAdvice is the last part of the errors which report that two clusters have the same name.
const renameAdvice = "Choose a name such as east, and run this on a broker of this cluster: mirrormq rabbitmqctl set_cluster_name east"

// federationLink brings messages from one upstream to one exchange or queue of this cluster.
type federationLink struct {
	upstream
	id linkstate.LinkID
	// source is the name of the exchange or the queue at the upstream.
	source string
	here   topology.Site
}

// Plan returns a link for each federated exchange or queue and each of its upstreams.
func Plan(s *topology.State) (specs []link.Spec) {
	for _, l := range federationLinks(s) {
		specs = append(specs, l.spec())
	}
	return specs
}

func federationLinks(s *topology.State) (list []*federationLink) {
	for _, c := range catalogsOf(s) {
		here := topology.Site{Cluster: s.ClusterName(), Vhost: c.vhost}
		if members := s.Members(); members != nil {
			here.ClusterID = formatID(members.Cluster)
		}
		exchanges, queues := s.Federated(c.vhost)
		for _, x := range exchanges {
			if x.Name != "" && !x.Internal && x.Arguments[purposeArgument] == nil {
				list = append(list, linksOf(linkstate.ExchangeLink, x.Name, here, c.chosenBy(s.ExchangePolicies(c.vhost, x.Name)))...)
			}
		}
		for _, q := range queues {
			if !q.Exclusive && q.Arguments[purposeArgument] == nil {
				list = append(list, linksOf(linkstate.QueueLink, q.Name, here, c.chosenBy(q.Policies()))...)
			}
		}
	}
	return list
}

// linksOf returns the links of one exchange or queue. An upstream set may name the same upstream
// several times, with different sources. The ids of the later links then include the source.
func linksOf(kind, name string, here topology.Site, upstreams []upstream) (list []*federationLink) {
	for _, u := range upstreams {
		l := &federationLink{upstream: u, here: here, source: cmp.Or(u.exchange, name)}
		if kind == linkstate.QueueLink {
			l.source = cmp.Or(u.queue, name)
		}
		l.id = linkstate.LinkID{Vhost: here.Vhost, Kind: kind, Name: name, Upstream: u.name}
		if slices.ContainsFunc(list, func(other *federationLink) bool { return other.name == u.name && other.source == l.source }) {
			continue
		}
		if slices.ContainsFunc(list, func(other *federationLink) bool { return other.name == u.name }) {
			l.id.Upstream = withSource(u.name, l.source)
		}
		list = append(list, l)
	}
	return list
}

func withSource(upstream, source string) string { return upstream + " (" + source + ")" }

// ShowsUpstream reports whether a link with the given source belongs to an upstream. The argument shown is
// the upstream in the link's status, which may include the source.
func ShowsUpstream(shown, source, upstream string) bool {
	return shown == upstream || shown == withSource(upstream, source)
}

func (l *federationLink) spec() link.Spec {
	spec := link.Spec{
		ID: l.id, Owner: l.owner, Settings: fmt.Sprintf("%#v", *l), ReconnectDelay: l.reconnectDelay, Problem: l.problem,
		Upstream: l.name, OwningSet: l.set,
	}
	from, to := &spec.Describe.Source, &spec.Describe.Destination
	*from = apitypes.LinkEnd{Protocol: "amqp091"}
	*to = apitypes.LinkEnd{Protocol: "local", URI: pumps.LocalURI(l.id.Vhost)}
	if len(l.uris) > 0 {
		from.URI = pumps.RedactURI(l.uris[0])
	}
	if l.id.Kind == linkstate.QueueLink {
		from.Queue, from.ConsumerTag, to.Queue, spec.Run = l.source, l.consumerTag, l.id.Name, l.runQueue
	} else {
		from.Exchange, to.Exchange, spec.Run = l.source, l.id.Name, l.runExchange
		spec.CleanUp = l.cleanUp
	}
	return spec
}

// dialBoth connects to the upstream and to this cluster. The caller must close both ends.
func (l *federationLink) dialBoth(ctx context.Context, a *link.Attempt) (from, to *pumps.End, err error) {
	if err := l.checkTrust(a); err != nil {
		return nil, nil, err
	}
	if from, err = pumps.Dial(ctx, a, l.uris); err != nil {
		return nil, nil, pumps.AtSource(err)
	}
	if err = l.checkUpstreamSite(siteOf(from)); err == nil {
		to, err = pumps.Dial(ctx, a, []string{pumps.LocalURI(l.id.Vhost)})
		err = pumps.AtDestination(err)
	}
	if err != nil {
		from.Close()
		return nil, nil, err
	}
	a.Update(func(status *apitypes.Link) { status.Source.URI = from.URI })
	return from, to, nil
}

// siteOf returns the site that an end is connected to.
func siteOf(e *pumps.End) topology.Site {
	site := topology.Site{Vhost: e.Vhost}
	site.Cluster, _ = e.Connection.Properties["cluster_name"].(string)
	site.ClusterID, _ = e.Connection.Properties[entry.ClusterIDProperty].(string)
	return site
}

// checkUpstreamSite refuses an upstream with which the link would lose or double messages.
func (l *federationLink) checkUpstreamSite(there topology.Site) error {
	if l.id.Kind == linkstate.ExchangeLink && there.Cluster == l.here.Cluster && there.ClusterID != l.here.ClusterID {
		return fmt.Errorf("this cluster and its upstream are both named %q, but each cluster needs a name of its own. %s", there.Cluster, renameAdvice)
	}
	if there.ClusterID == l.here.ClusterID && there.Vhost == l.here.Vhost && l.source == l.id.Name {
		return fmt.Errorf("the upstream is this same %s: name another cluster or vhost in the upstream's uri", l.id.Kind)
	}
	return nil
}

// checkTrust refuses trust-user-id unless the owner may publish under other users' names. Without this
// check the link could not keep the user ids.
func (l *federationLink) checkTrust(a *link.Attempt) (err error) {
	a.Config.Metadata.View(func(s *topology.State) {
		if u := s.Users().Actor(a.Owner); l.trustUserID && u != nil && !u.HasTag("impersonator") {
			err = errors.New("trust-user-id needs an owner with the tag impersonator")
			if users.IsOutsideOwner(a.Owner) {
				return
			}
			err = fmt.Errorf("%w. Run: mirrormq rabbitmqctl set_user_tags %s", err,
				shell.Line(slices.Concat([]string{a.Owner}, u.Tags, []string{"impersonator"})))
		}
	})
	return err
}

// pump returns a pump with the upstream's settings. For the argument rewrite, see Pump.Rewrite. The pump
// may replace its destination, so the caller must close Pump.To in the end.
func (l *federationLink) pump(a *link.Attempt, from, to *pumps.End, queue string, rewrite func(*amqp091.Delivery, *pumps.Outgoing) bool) *pumps.Pump {
	p := &pumps.Pump{
		From: from, To: to, Queue: queue, ConsumerTag: l.consumerTag, Prefetch: l.prefetch, AckMode: l.ackMode,
		Cautious: true, OneExchange: true,
		TrustsUserID: l.trustUserID, // See checkTrust.
		Rewrite: func(d *amqp091.Delivery, out *pumps.Outgoing) bool {
			if !l.trustUserID {
				out.UserId = ""
			}
			return rewrite(d, out)
		},
	}
	p.ReconnectDelay, p.Redial = l.reconnectDelay, func(ctx context.Context) (pumps.Destination, error) {
		to, err := pumps.Dial(ctx, a, []string{pumps.LocalURI(l.id.Vhost)})
		if err != nil {
			return nil, err
		}
		p.To.Close()
		p.To = to
		return p.OpenDestination(a)
	}
	return p
}
