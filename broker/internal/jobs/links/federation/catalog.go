package federation

import (
	"fmt"
	"math"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/linkkeys"
	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/model/policies"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/text/pattern"
)

// catalog holds the federation upstreams and upstream sets of one vhost.
type catalog struct {
	state           *topology.State
	vhost           string
	upstreams, sets []parameters.Parameter
	chosen          map[*policies.Applied][]upstream // caches chosenBy
}

// catalogsOf returns a catalog for each vhost that has upstreams.
func catalogsOf(s *topology.State) (list []*catalog) {
	for _, p := range s.Parameters().All() { // They are sorted by vhost.
		if p.Component != parameters.UpstreamComponent && p.Component != parameters.UpstreamSetComponent {
			continue
		}
		if len(list) == 0 || list[len(list)-1].vhost != p.Vhost {
			list = append(list, &catalog{state: s, vhost: p.Vhost, chosen: make(map[*policies.Applied][]upstream)})
		}
		c := list[len(list)-1]
		if p.Component == parameters.UpstreamComponent {
			c.upstreams = append(c.upstreams, p)
		} else {
			c.sets = append(c.sets, p)
		}
	}
	return slices.DeleteFunc(list, func(c *catalog) bool { return len(c.upstreams) == 0 })
}

// chosenBy returns the upstreams that an object's policy chooses. policy may be nil.
func (c *catalog) chosenBy(policy *policies.Applied) []upstream {
	list, known := c.chosen[policy]
	if known || policy == nil {
		return list
	}
	if name, ok := policy.Definition[policies.UpstreamSetting].(string); ok {
		list = c.matching(func(upstream string) bool { return upstream == name })
	} else if name, ok := policy.Definition[policies.UpstreamSetSetting].(string); ok {
		list = c.set(name)
	} else if text, ok := policy.Definition[policies.UpstreamPatternSetting].(string); ok {
		if m, err := pattern.NewMatcher(text, math.MaxInt32); err == nil { // Only older releases stored invalid patterns.
			list = c.matching(m.Match)
		}
	}
	c.chosen[policy] = list
	return list
}

func (c *catalog) matching(match func(name string) bool) (list []upstream) {
	for _, p := range c.upstreams {
		if match(p.Name) {
			list = append(list, parseUpstream(p, nil, true)) // Dial checks whether the owner may use the broker's TLS files.
		}
	}
	return list
}

// set returns the members of a set. As in RabbitMQ, a member whose upstream is missing has no link.
func (c *catalog) set(name string) (list []upstream) {
	if name == "all" {
		return c.matching(func(string) bool { return true })
	}
	at := slices.IndexFunc(c.sets, func(p parameters.Parameter) bool { return p.Name == name })
	if at < 0 {
		return nil
	}
	var members []map[string]any
	linkkeys.DecodeJSON(c.sets[at].Value, &members) // An invalid set, which an import may store, has no members.
	for _, member := range members {
		name := member["upstream"]
		delete(member, "upstream")
		for _, p := range c.upstreams {
			if p.Name != name {
				continue
			}
			u := parseUpstream(p, member, true)
			if len(member) > 0 && u.owner != "" { // An upstream without an owner stays stopped in every set.
				c.chooseOwner(&u, c.sets[at])
			}
			list = append(list, u)
		}
	}
	return list
}

// chooseOwner sets the owner of an upstream when an upstream set overrides some of its keys. The
// upstream's owner and the set's owner then both decide what the link reads, and neither may gain the
// other's rights. An administrator cannot gain any rights in this way.
func (c *catalog) chooseOwner(u *upstream, set parameters.Parameter) {
	switch {
	case set.Owner == "" || set.Owner == u.owner || link.HasAdministratorTag(c.state, u.owner):
		u.set, u.owner = set.Name, set.Owner
	case !link.HasAdministratorTag(c.state, set.Owner) && u.problem == "":
		u.problem = fmt.Sprintf("the set %q overrides keys of the upstream, but the two have different owners: store both as the same user", set.Name)
	}
}
