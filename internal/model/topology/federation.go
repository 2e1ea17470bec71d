package topology

import "github.com/mirrormq/mirrormq/internal/wire/amqp"

// A federation link copies messages from an exchange at one site, the upstream, to another site, the downstream.
// Links may form a circle. So each message lists the sites that it has passed, and the upstream uses that list to
// stop it from circling.

// UpstreamExchangeKind is the type of the internal exchange that a federation link declares at its
// upstream. It routes like a fanout exchange, but drops the messages that may not travel to the
// downstream.
const UpstreamExchangeKind = "x-federation-upstream"

// ReceivedFromHeader holds a table for each federation link that a message has passed, newest first.
const ReceivedFromHeader = "x-received-from"

// DownstreamIDArgument holds the downstream cluster's id in an exchange of UpstreamExchangeKind. It is
// a MirrorMQ extension. A redeclaration must give the same id. So if two downstream clusters have the same name, and
// their links therefore declare the same exchange, the second link gets an error.
const DownstreamIDArgument = "x-downstream-id"

// Site is a vhost of a cluster, as federation names it.
type Site struct {
	Cluster, Vhost string
	// ClusterID is "" if it is unknown, as it is for a RabbitMQ cluster.
	ClusterID string
}

// SiteOf reads the site from one table in x-received-from, or in x-bound-from, the similar list of the sites that a
// binding has passed. Any client can write these lists, so a field that is not a string counts as absent.
func SiteOf(hop map[string]any) (site Site) {
	site.Cluster, _ = hop["cluster-name"].(string)
	site.Vhost, _ = hop["vhost"].(string)
	site.ClusterID, _ = hop["cluster-id"].(string)
	return site
}

// Fields returns the table that SiteOf reads.
func (s Site) Fields() map[string]any {
	hop := map[string]any{"vhost": s.Vhost}
	if s.Cluster != "" {
		hop["cluster-name"] = s.Cluster
	}
	if s.ClusterID != "" {
		hop["cluster-id"] = s.ClusterID
	}
	return hop
}

// Is reports whether both are the same site. It compares the clusters' ids if both are known,
// because names can change and repeat.
func (s Site) Is(other Site) bool {
	if s.ClusterID != "" && other.ClusterID != "" {
		return s.ClusterID == other.ClusterID && s.Vhost == other.Vhost
	}
	return s.Cluster != "" && s.Cluster == other.Cluster && s.Vhost == other.Vhost
}

// Downstream is the site at which a federation link ends, and the number of links that a message
// may pass on its way there.
type Downstream struct {
	Site
	MaxHops int64
}

// Arguments returns the arguments of an exchange of UpstreamExchangeKind that serves d.
func (d Downstream) Arguments() map[string]any {
	return map[string]any{
		"x-max-hops": d.MaxHops, "x-downstream-name": d.Cluster, "x-downstream-vhost": d.Vhost, DownstreamIDArgument: d.ClusterID,
	}
}

func downstreamOf(arguments amqp.Table) *Downstream {
	d := new(Downstream)
	d.MaxHops, _ = amqp.Integer(arguments["x-max-hops"])
	d.Cluster, _ = arguments["x-downstream-name"].(string)
	d.Vhost, _ = arguments["x-downstream-vhost"].(string)
	d.ClusterID, _ = arguments[DownstreamIDArgument].(string)
	return d
}

// MayTravel reports whether a message with these headers may pass one more link, to the given downstream. The
// answer is no if the message has been at that site before, or has already passed to.MaxHops links. Only tables in
// ReceivedFromHeader count as hops, so other values that a client puts in that header do not stop a message.
func MayTravel[Table ~map[string]any](headers Table, to Downstream) bool {
	list, _ := headers[ReceivedFromHeader].([]any)
	var hops int64
	for _, item := range list {
		if hop, isTable := item.(Table); isTable {
			hops++
			if hops >= to.MaxHops || SiteOf(hop).Is(to.Site) {
				return false
			}
		}
	}
	return true
}

// checkUpstreamExchange validates the arguments of an exchange of UpstreamExchangeKind.
func checkUpstreamExchange(e *Exchange) *amqp.Error {
	if _, isNumber := amqp.Integer(e.Arguments["x-max-hops"]); !isNumber {
		return amqp.PreconditionFailed("%s needs the argument x-max-hops, a whole number", describe(ExchangeKind, e.Vhost, e.Name))
	}
	return nil
}
