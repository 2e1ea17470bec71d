package copier

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/definitions"
	"github.com/mirrormq/mirrormq/internal/model/objects"
	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// Handover holds the links that the old broker had when the finish began. Its JSON is a stored format.
type Handover struct {
	Links []Link
	// An upstream names its queue after the downstream cluster, so two clusters with one name would share
	// that queue. If Interim is not "", this cluster has that name while the links overlap, and then Name.
	Name, Interim string
	// FormerName is the value of this cluster's parameter cluster_name before the handover.
	FormerName string
}

// Taken returns the links that the finish takes over.
func (h Handover) Taken() []Link { return slices.DeleteFunc(slices.Clone(h.Links), Link.Stays) }

func nameParameter(name string) parameters.Parameter {
	value, _ := json.Marshal(name) // Every string can be encoded.
	return parameters.Parameter{Name: parameters.ClusterName, Value: string(value)}
}

// PlanHandover changes nothing. oldNames holds the names of the old cluster.
func (c *Copier) PlanHandover(ctx context.Context, federatesExchanges bool, oldNames []string) (h Handover, err error) {
	old, err := c.read(ctx)
	if err != nil {
		return h, err
	}
	h.Links, err = c.judgeLinks(ctx, old)
	here := c.parameters()
	for i, l := range h.Links {
		h.Links[i].WasHere = here[l.Key()].Value != ""
	}
	c.config.Metadata.View(func(s *topology.State) { h.Name = s.ClusterName() })
	if h.FormerName = here[nameParameter("").Key()].Value; h.FormerName == "" {
		_ = json.Unmarshal([]byte(old.name.Value), &h.Name) // The old cluster may have no name either.
	}
	if federatesExchanges && slices.Contains(oldNames, h.Name) {
		h.Interim = h.Name + "-new"
	}
	return h, err
}

func (c *Copier) parameters() (here map[objects.Key]parameters.Parameter) {
	c.config.Metadata.View(func(s *topology.State) { here = objects.ByKey(s.Parameters().All()) })
	return here
}

// StartOverlap starts the upstreams of Config.Handover, beside the old ones.
func (c *Copier) StartOverlap(ctx context.Context) error {
	old, err := c.read(ctx)
	if err != nil {
		return err
	}
	h := c.config.Handover
	if h.Interim != "" {
		if err := c.putWithoutOwner(ctx, []parameters.Parameter{nameParameter(h.Interim)}); err != nil {
			return err
		}
	}
	drop(&old.links.Parameters, func(p *parameters.Parameter, _ definitions.Position) bool {
		starts := slices.ContainsFunc(h.Links, func(l Link) bool { return l.Key() == p.Key() && l.IsUpstream() && !l.Stays() })
		return !starts && p.Component != parameters.UpstreamSetComponent
	})
	_, err = c.config.Definitions.Import(ctx, old.links, definitions.Options{By: c.config.Owner, Fence: c.config.Fence, SkipInvalid: true})
	return err
}

// UndoHandover removes the links of Config.Handover from this cluster, if the old broker has them back.
// Otherwise it stores the missing links without an owner, because no other copy of them may exist.
func (c *Copier) UndoHandover(ctx context.Context, areBack bool) error {
	var changes []parameters.Parameter
	h, here := c.config.Handover, c.parameters()
	for _, l := range h.Links {
		if areBack && !l.WasHere {
			changes = append(changes, parameters.Parameter{Vhost: l.Vhost, Component: l.Component, Name: l.Name})
		} else if !areBack && here[l.Key()].Value == "" {
			changes = append(changes, l.Parameter)
		}
	}
	if areBack && h.Interim != "" {
		changes = append(changes, parameters.Parameter{Name: parameters.ClusterName, Value: h.FormerName})
	}
	return c.putWithoutOwner(ctx, changes)
}

// addStopped puts the links back into the old broker's definitions that the handover has deleted there.
func (old *adapted) addStopped(h Handover) {
	for _, l := range h.Taken() {
		drop(&old.links.Parameters, func(p *parameters.Parameter, _ definitions.Position) bool { return p.Key() == l.Key() })
		at := definitions.Position{Section: "parameters", Index: len(old.links.Parameters), Vhost: l.Vhost, Name: l.Name}
		old.links.Parameters = append(old.links.Parameters, definitions.Defined[parameters.Parameter]{Is: l.Parameter, At: at})
	}
}
