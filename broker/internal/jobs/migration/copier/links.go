package copier

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/tidwall/gjson"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/definitions"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/links"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/pumps"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/text/shell"
)

// Link is a shovel or a federation upstream of the old broker.
//
// An export does not say who has stored a link, and here the link would get the rights of the migration's
// administrator. So it starts only if it has shown at the old broker that it may do its work.
type Link struct {
	parameters.Parameter
	Stopped string // why the link arrives stopped, or ""
	Idle    bool   // the link is known not to run at the old broker
	WasHere bool   // this cluster had a link of that name before the handover

	ends      string // describes the ends, without secrets
	runsThere bool
}

// String names the link like this: "shovel 'out' in vhost '/'".
func (l Link) String() string {
	return fmt.Sprintf("%s '%s' in vhost '%s'", l.Component, l.Name, l.Vhost)
}

// IsUpstream reports whether the link is a federation upstream. Such a link must start here before it stops
// at the old broker, because it may read an exchange, and an exchange keeps no messages.
func (l Link) IsUpstream() bool { return l.Component == parameters.UpstreamComponent }

// isCounted reports whether the link is a shovel that ends after a number of messages.
func (l Link) isCounted() bool {
	return gjson.Get(l.Value, "src-delete-after").Type == gjson.Number || gjson.Get(l.Value, "delete-after").Type == gjson.Number
}

// NamesConnection reports whether the link gives that name to its connections.
func (l Link) NamesConnection(name string) bool {
	if l.Component == parameters.ShovelComponent {
		return name == "Shovel "+l.Name
	}
	return strings.HasPrefix(name, "Federation link (upstream: "+l.Name+",")
}

// Obstacle returns why the finish must leave the link at the old broker, or "".
func (l Link) Obstacle() string {
	if gjson.Get(l.Value, "src-exchange").Exists() {
		return "it reads an exchange, and would lose its temporary queue (a shovel that reads a durable queue can replace it)"
	} else if l.IsUpstream() {
		return l.Stopped
	}
	return ""
}

// Stays reports whether the finish leaves the link at the old broker.
func (l Link) Stays() bool { return l.Obstacle() != "" }

// URIs returns the URIs of an upstream, or of both ends of a shovel.
func (l Link) URIs() (uris []string) {
	keys := []string{"uri"}
	if l.Component == parameters.ShovelComponent {
		keys = []string{"src-uri", "dest-uri"}
	}
	for _, key := range keys {
		for _, uri := range gjson.Get(l.Value, key).Array() {
			uris = append(uris, uri.Str)
		}
	}
	return uris
}

func (l Link) leftOut(fate string) apitypes.LeftOut {
	return apitypes.LeftOut{Kind: l.Component, Vhost: l.Vhost, Name: l.Name, Reason: l.ends + "; " + fate}
}

// fate says what the finish does with the link.
func (l Link) fate() apitypes.LeftOut {
	if l.Stopped != "" {
		return l.leftOut(apitypes.ArrivesStopped + " and without an owner, because " + l.Stopped +
			": check it, and restart it as an administrator")
	}
	return l.leftOut("it starts at the finish, with the rights of the administrator who migrates")
}

// judgeLinks decides which shovels and upstreams may start.
func (c *Copier) judgeLinks(ctx context.Context, old *adapted) (list []Link, err error) {
	running := make(map[string]map[apitypes.QueueName]bool)
	starting := make(map[int][]string) // holds URIs by the index in list
	for _, one := range old.links.Parameters {
		l := Link{Parameter: one.Is}
		if l.Component != parameters.ShovelComponent && !l.IsUpstream() {
			continue // A set runs only those upstreams that have an owner.
		}
		if _, asked := running[l.Component]; !asked {
			if running[l.Component], err = c.config.RunningLinks(ctx, l.Component); err != nil {
				return nil, err
			}
		}
		l.runsThere = running[l.Component][apitypes.QueueName{Vhost: l.Vhost, Name: l.Name}]
		l.Idle = !l.runsThere && running[l.Component] != nil
		judged := slices.IndexFunc(c.config.Handover.Links, func(other Link) bool { return other.Key() == l.Key() && !other.Stays() })
		var leaves bool
		switch l.ends, leaves = endsOf(l.Parameter); {
		case judged >= 0:
			l.Stopped = c.config.Handover.Links[judged].Stopped
		case leaves:
			l.Stopped = "it reaches into another vhost"
		case running[l.Component] == nil:
			l.Stopped = "the old broker does not tell whether it runs there"
		case !l.runsThere:
			l.Stopped = "it does not run at the old broker"
		case l.isCounted():
			l.Stopped = "its count for src-delete-after would begin again"
		default:
			starting[len(list)] = l.URIs()
		}
		list = append(list, l)
	}
	own := c.config.OwnURIs(ctx, slices.Concat(slices.Collect(maps.Values(starting))...))
	for i, uris := range starting {
		if slices.ContainsFunc(uris, func(uri string) bool { return own[uri] }) {
			list[i].Stopped = "one of its ends is this cluster, so its messages may go round in a circle"
		}
	}
	return list, ctx.Err()
}

// endsOf describes the ends of a link. It also reports whether the link uses another vhost of its own
// broker without a login.
func endsOf(p parameters.Parameter) (text string, leaves bool) {
	value := gjson.Parse(p.Value)
	describe := func(prefix, defaultVhost string) string {
		var places []string
		for _, uri := range value.Get(prefix + "uri").Array() {
			place := pumps.RedactURI(uri.Str)
			if u, err := url.Parse(place); err == nil && ((u.Hostname() == "" && u.Scheme != "") || value.Get(prefix+"protocol").Str == "local") {
				vhost := cmp.Or(strings.TrimPrefix(u.Path, "/"), defaultVhost)
				place, leaves = fmt.Sprintf("vhost '%s'", vhost), leaves || vhost != p.Vhost
			}
			places = append(places, place)
		}
		for _, kind := range []string{"queue", "exchange", "address"} {
			if name := value.Get(prefix + kind); name.Exists() {
				return fmt.Sprintf("%s '%s' at %s", kind, name.Str, strings.Join(places, " or "))
			}
		}
		return strings.Join(places, " or ")
	}
	if p.Component == parameters.ShovelComponent {
		text = "from " + describe("src-", "/") + " to " + describe("dest-", "/")
	} else {
		text = "from " + describe("", p.Vhost)
	}
	return text, leaves
}

// MakeLinks imports the shovels, the federation settings and the cluster's name. The list leftOut also
// has the differences between both sides, because Sync no longer reports them. The warnings say what the
// operator must do.
func (c *Copier) MakeLinks(ctx context.Context) (leftOut []apitypes.LeftOut, warnings []string, err error) {
	old, err := c.read(ctx)
	if err != nil {
		return nil, nil, err
	}
	held, err := c.judgeLinks(ctx, old)
	if err != nil {
		return nil, nil, err
	}
	c.load()
	old.links.LeftOut = c.differences(old, inventoryOf(old.file), c.clusterInventory())
	here := c.parameters()
	var unowned []parameters.Parameter
	for _, l := range held {
		if l.runsThere {
			warnings = append(warnings, l.leftOut("the old broker still runs it, and keeps the messages that it brings there: delete it there now").String())
		}
		if l.Stopped == "" {
			continue
		}
		drop(&old.links.Parameters, func(p *parameters.Parameter, _ definitions.Position) bool { return p.Key() == l.Key() })
		switch problem, mine := cmp.Or(parameters.Check(l.Parameter), links.CheckNotHidden(l.Parameter)), here[l.Key()]; {
		case problem != "":
			old.links.LeftOut = append(old.links.LeftOut, l.leftOut(problem))
		case mine.Value != "" && (mine.Value != l.Value || mine.Owner != ""):
			old.links.LeftOut = append(old.links.LeftOut, l.leftOut("this cluster keeps its own version"))
		default:
			unowned, old.links.LeftOut = append(unowned, l.Parameter), append(old.links.LeftOut, l.fate())
		}
	}
	if len(unowned) > 0 {
		warnings = slices.Insert(warnings, 0, "some shovels or upstreams have arrived stopped: the list of what was left out names them")
	}
	name, replaces := old.name, ""
	if h := c.config.Handover; h.Interim != "" {
		name, replaces = nameParameter(h.Name), nameParameter(h.Interim).Value
	}
	if name.Value != "" && here[name.Key()].Value == replaces {
		// An upstream names its queue after this name. Two clusters with one name would share that queue's messages.
		if slices.ContainsFunc(held, func(l Link) bool { return l.runsThere && l.IsUpstream() }) {
			warnings = slices.Insert(warnings, 0, "once the old broker's federation has stopped, take over its name and its queues at the upstreams: "+
				"mirrormq rabbitmqctl set_cluster_name "+shell.Word(name.Value))
		} else {
			unowned = append(unowned, name)
		}
	}
	if err := c.putWithoutOwner(ctx, unowned); err != nil {
		return nil, nil, err
	}
	done, err := c.config.Definitions.Import(ctx, old.links, definitions.Options{By: c.config.Owner, Fence: c.config.Fence, SkipInvalid: true})
	return done.LeftOut, append(warnings, done.Warnings...), err
}

// putWithoutOwner stores parameters. An import would give each link an owner, and so start it.
func (c *Copier) putWithoutOwner(ctx context.Context, parameters []parameters.Parameter) error {
	if len(parameters) == 0 {
		return nil
	}
	ops := raftgroup.TakeOps()
	for _, p := range parameters {
		ops = topology.AppendPutParameter(ops, p)
	}
	return c.change(ctx, ops)
}
