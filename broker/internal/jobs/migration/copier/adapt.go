package copier

import (
	"maps"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/definitions"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/links"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/pumps"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/model/policies"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

const queueTypeArgument = "x-queue-type"

// identities lists the global parameters that describe the old cluster itself.
var identities = []string{"cluster_name", "cluster_tags", "internal_cluster_id", "imported_definition_hash_value"}

// adapted holds the old broker's definitions in the form that this cluster needs.
type adapted struct {
	file     *definitions.File    // the objects to make now
	links    *definitions.File    // the objects to make at the finish
	heldBack []apitypes.LeftOut   // describes the objects in links, except for shovels and upstreams
	name     parameters.Parameter // the old cluster's name, if its operator has set one
	warnings []string

	live, limitsDeliveries bool // see Export
}

// adapt changes the old broker's definitions in place. It does not depend on the state of this cluster.
func adapt(d *definitions.File) *adapted {
	old := &adapted{file: d, links: &definitions.File{}}
	for _, p := range d.Parameters {
		if p.Is.Vhost == "" && p.Is.Name == parameters.ClusterName && parameters.Check(p.Is) == "" {
			old.name = p.Is
		}
	}
	addMissingVhosts(d)
	dropUncopied(d)
	leaveOutLockOuts(d)
	leaveOutAmazon(d)
	d.RemoveUnsupported()
	for i := range d.Queues {
		fitArguments(d, &d.Queues[i])
	}
	old.holdBackLinks()
	return old
}

// drop removes the objects for which unwanted returns true.
func drop[T any](section *[]definitions.Defined[T], unwanted func(*T, definitions.Position) bool) {
	*section = slices.DeleteFunc(*section, func(one definitions.Defined[T]) bool { return unwanted(&one.Is, one.At) })
}

// addMissingVhosts adds the vhosts that only queues and exchanges name, as in a file without a list of vhosts.
func addMissingVhosts(d *definitions.File) {
	missing := make(map[string]bool)
	for _, q := range d.Queues {
		missing[q.Is.Vhost] = true
	}
	for _, x := range d.Exchanges {
		missing[x.Is.Vhost] = true
	}
	for _, v := range d.Vhosts {
		delete(missing, v.Is.Name)
	}
	for _, name := range slices.Sorted(maps.Keys(missing)) {
		d.Vhosts = append(d.Vhosts, definitions.Defined[definitions.Vhost]{
			Is: definitions.Vhost{Vhost: topology.Vhost{Name: name}, KeepsType: true},
			At: definitions.Position{Section: "vhosts", Index: len(d.Vhosts), Name: name},
		})
	}
}

func isPredeclared(exchange string) bool {
	return exchange == "" || strings.HasPrefix(exchange, "amq.")
}

// dropUncopied removes the objects that brokers, clients and the migration make for themselves. Nobody
// misses these objects, so they are not listed.
func dropUncopied(d *definitions.File) {
	queues := make(map[object]bool)
	drop(&d.Queues, func(q *topology.Queue, _ definitions.Position) bool {
		unwanted := q.IsTemporary() || pumps.IsHelper(q.Name)
		queues[queueNamed(q.Vhost, q.Name)] = !unwanted
		return unwanted
	})
	drop(&d.Exchanges, func(x *topology.Exchange, _ definitions.Position) bool {
		return isPredeclared(x.Name) || pumps.IsHelper(x.Name)
	})
	drop(&d.Bindings, func(b *topology.Binding, _ definitions.Position) bool {
		return b.Source == "" || pumps.IsHelper(b.Source) || pumps.IsHelper(b.Destination) ||
			(!b.ToExchange && !queues[queueNamed(b.Vhost, b.Destination)])
	})
	drop(&d.Parameters, func(p *parameters.Parameter, _ definitions.Position) bool {
		return p.Vhost == "" && slices.Contains(identities, p.Name)
	})
}

// leaveOutAmazon removes the policies and the user that Amazon MQ adds to each of its brokers. A policy
// that overrides another one stays.
func leaveOutAmazon(d *definitions.File) {
	leaveOut := func(managed bool, at definitions.Position, kind string) bool {
		if managed {
			d.LeftOut = append(d.LeftOut, apitypes.LeftOut{Kind: kind, Vhost: at.Vhost, Name: at.Name, Reason: "it belongs to Amazon MQ"})
		}
		return managed
	}
	all := &definitions.File{Policies: slices.Clone(d.Policies), Queues: d.Queues}
	drop(&d.Policies, func(p *policies.Policy, at definitions.Position) bool {
		managed := strings.HasSuffix(p.Name, "_AWS_managed") || strings.HasPrefix(p.Name, "AWS-DEFAULT-POLICY-")
		return leaveOut(managed && !all.OverridesAnother(p), at, policyKind)
	})
	drop(&d.Users, func(u *definitions.User, at definitions.Position) bool {
		return leaveOut(strings.HasSuffix(u.Name, "-AWS-OWNED-DO-NOT-DELETE"), at, userKind)
	})
}

// fitArguments removes the arguments that MirrorMQ refuses, because the queue's messages need a queue here.
// For example, LavinMQ allows a delivery limit on a classic queue.
func fitArguments(d *definitions.File, one *definitions.Defined[topology.Queue]) {
	q := &one.Is
	if q.Arguments[queueTypeArgument] == "undefined" { // Some releases of RabbitMQ 3.13 export this for a classic queue.
		delete(q.Arguments, queueTypeArgument)
	}
	if topology.CheckNewQueue(q) == nil {
		return
	}
	trial := *q
	trial.Arguments = amqp.Table{}
	if kind, given := q.Arguments[queueTypeArgument]; given {
		trial.Arguments[queueTypeArgument] = kind
	}
	if topology.CheckNewQueue(&trial) != nil {
		return // The import leaves the whole queue out.
	}
	for _, name := range slices.Sorted(maps.Keys(q.Arguments)) { // A dead-letter exchange sorts before its routing key.
		trial.Arguments[name] = q.Arguments[name]
		if refusal := topology.CheckNewQueue(&trial); refusal != nil {
			delete(trial.Arguments, name)
			d.LeftOut = append(d.LeftOut, one.At.LeftOut(name, "MirrorMQ refuses the argument: "+refusal.Text))
		}
	}
	q.Arguments = trial.Arguments
}

// keepQueueTypes gives an explicit type to the classic queues of a vhost whose default type is not classic.
// The old broker has put its default into the arguments already, so a queue without a type is classic.
func keepQueueTypes(d *definitions.File, s *topology.State) {
	other := make(map[string]bool)
	for _, v := range s.Vhosts() {
		other[v.Name] = v.QueueType("") != "classic"
	}
	for _, v := range d.Vhosts {
		other[v.Is.Name] = other[v.Is.Name] || v.Is.QueueType("") != "classic"
	}
	for _, q := range d.Queues {
		if _, given := q.Is.Arguments[queueTypeArgument]; !given && other[q.Is.Vhost] {
			q.Is.Arguments[queueTypeArgument] = "classic"
		}
	}
}

// RestoreVoids repairs the arguments of a binding from RabbitMQ's API, which shows a void value as the
// text "undefined". It reports whether it has changed any. A void value matches every header of its name,
// so a binding that really meant that text loses no message.
func RestoreVoids(arguments map[string]any) (changed bool) {
	for name, value := range arguments {
		if value == "undefined" && !strings.HasPrefix(name, "x-") {
			arguments[name], changed = nil, true
		}
	}
	return changed
}

func (old *adapted) restoreVoids() {
	for _, b := range old.file.Bindings {
		if RestoreVoids(b.Is.Arguments) {
			old.warnings = append(old.warnings, b.At.LeftOut("", `its argument "undefined" is read as void, which matches any value of that header`).String())
		}
	}
}

func federationSettings(p *policies.Policy) []string {
	return slices.DeleteFunc([]string{policies.UpstreamSetting, policies.UpstreamSetSetting, policies.UpstreamPatternSetting},
		func(name string) bool { return p.Definition[name] == nil })
}

// holdBackLinks takes the shovels and the federation settings out of the file. Otherwise both sides would
// run the same links. The other settings of a federation policy apply from the start.
func (old *adapted) holdBackLinks() {
	const reason = "it starts at the finish, because the old broker runs it until then"
	d := old.file
	drop(&d.Parameters, func(p *parameters.Parameter, at definitions.Position) bool {
		if !links.IsComponent(p.Component) {
			return false
		}
		old.links.Parameters = append(old.links.Parameters, definitions.Defined[parameters.Parameter]{Is: *p, At: at})
		if p.Component == parameters.UpstreamSetComponent {
			old.heldBack = append(old.heldBack, apitypes.LeftOut{Kind: p.Component, Vhost: p.Vhost, Name: p.Name, Reason: reason})
		}
		return true
	})
	for _, one := range d.Policies {
		if len(federationSettings(&one.Is)) > 0 {
			old.links.Policies = append(old.links.Policies, one)
		}
	}
	before := len(d.LeftOut)
	d.RemoveSettings(reason, federationSettings)
	old.heldBack = append(old.heldBack, d.LeftOut[before:]...)
	d.LeftOut = d.LeftOut[:before]
}
