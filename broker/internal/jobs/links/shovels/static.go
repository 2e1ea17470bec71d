package shovels

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/pumps"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/linkstate"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

// A static shovel comes from a broker's configuration, and belongs to no vhost. Each broker keeps a record of each
// of its static shovels in the topology. The cluster runs one link for each shovel's name, with the definition in
// that name's newest record.
//
// Planning from the configuration alone would fail while the brokers' files differ, as in every rolling restart: the
// leader would assign a link that its broker does not know. If all brokers shared one record, a broker whose
// configuration lacks the shovel would delete it for all.

const (
	// staticPrefix begins the names of the records, which the topology stores as hidden parameters.
	staticPrefix = "mirrormq-static-"
	// maxStaticShovel limits the JSON of a static shovel, in bytes.
	maxStaticShovel = 64 << 10
)

// staticRecord says that a broker's configuration has a shovel. Its JSON is a stored format.
type staticRecord struct {
	Broker string `json:"broker"`
	Name   string `json:"name"`
	// Value is the shovel's definition, a JSON object.
	Value string `json:"value"`
}

func (r staticRecord) parameter() parameters.Parameter {
	name := fmt.Sprintf("%s%x", staticPrefix, sha256.Sum256([]byte(r.Broker+"\x00"+r.Name)))
	text, _ := json.Marshal(r) // Strings can't fail.
	return parameters.Parameter{Component: parameters.RecordComponent, Name: name, Value: string(text), Owner: users.Operator}
}

// staticRecords returns the records of all brokers, newest first.
func staticRecords(s *topology.State) (records []staticRecord) {
	stored := slices.DeleteFunc(s.Parameters().All(), func(p parameters.Parameter) bool {
		return p.Vhost != "" || p.Component != parameters.RecordComponent || !strings.HasPrefix(p.Name, staticPrefix)
	})
	base.SortStable(stored, func(a, b parameters.Parameter) int {
		return cmp.Compare(s.Parameters().Revision(b), s.Parameters().Revision(a))
	})
	for _, p := range stored {
		var r staticRecord
		if json.Unmarshal([]byte(p.Value), &r) == nil {
			records = append(records, r)
		}
	}
	return records
}

// CheckStatic returns why a static shovel can't run, or "". The text holds no secret.
func CheckStatic(name, value string) (problem string) { return staticSpec(name, value).Problem }

func staticSpec(name, value string) link.Spec {
	parsed := &shovel{static: true}
	problem := parsed.parse(value, true) // as for an administrator, whose URIs may name files
	spec := parsed.spec(parameters.Parameter{Name: name, Value: value, Owner: users.Operator}, problem)
	switch {
	case problem != "": // The spec has this problem already.
	case name == "" || len(name) > pumps.MaxName || len(value) > maxStaticShovel:
		spec.Problem = fmt.Sprintf("a shovel needs a name of up to %d bytes, and keys of up to %d bytes", pumps.MaxName, maxStaticShovel)
	case spec.Finite:
		spec.Problem = "a static shovel can't delete itself: remove delete-after, or use mirrormq shovel add"
	}
	return spec
}

// PlanStatic returns a link for each name in the records.
func PlanStatic(s *topology.State) (specs []link.Spec) {
	seen := map[string]bool{}
	for _, r := range staticRecords(s) {
		if !seen[r.Name] {
			seen[r.Name] = true
			specs = append(specs, staticSpec(r.Name, r.Value))
		}
	}
	return specs
}

// forgetStaticPosition deletes a static shovel's position in its source stream, once no record names the shovel. It
// is the shovel's Spec.CleanUp. A shovel that was only changed keeps its position.
func forgetStaticPosition(ctx context.Context, a *link.Attempt) error {
	var exists bool
	a.Config.Metadata.View(func(s *topology.State) {
		exists = slices.ContainsFunc(staticRecords(s), func(r staticRecord) bool { return r.Name == a.ID.Name })
	})
	if exists {
		return nil
	}
	return forgetPosition(ctx, a)
}

// Configured holds the static shovels of this broker.
type Configured struct {
	Broker string
	Values map[string]string // each shovel's definition in JSON, by the shovel's name
}

// Updates returns the ops that make this broker's records equal to its configuration, and that delete the records of
// former members. A member is a broker of the cluster. The ops may safely be applied late: if they delete a record
// that a member needs by then, that member's next call of Updates stores it again.
func (c Configured) Updates(s *topology.State) (ops []byte) {
	if !isMember(s, c.Broker) {
		return nil
	}
	records := staticRecords(s)
	for _, r := range records {
		_, isConfigured := c.Values[r.Name]
		if isMember(s, r.Broker) {
			isOwn := r.Broker == c.Broker
			if !isOwn || isConfigured {
				continue // The record stays.
			}
		}
		ops = AppendDelete(ops, r.parameter())
		isShared := slices.ContainsFunc(records, func(other staticRecord) bool { return other.Name == r.Name && other != r })
		// If this was the shovel's last record, and this broker adds none below, delete the shovel's position too.
		// forgetStaticPosition is not enough, because it is called only if some broker runs the shovel.
		if !isConfigured && !isShared {
			stored := s.Parameters().Record("", positionParameter(linkstate.LinkID{Name: r.Name}).Name)
			ops = topology.AppendSwapRecord(ops, stored, "")
		}
	}
	for _, name := range slices.Sorted(maps.Keys(c.Values)) {
		p := staticRecord{Broker: c.Broker, Name: name, Value: c.Values[name]}.parameter()
		if s.Parameters().Record("", p.Name).Value != p.Value {
			ops = topology.AppendPutOwnedParameter(ops, p)
		}
	}
	return ops
}

func isMember(s *topology.State, broker string) bool {
	members := s.Members()
	return members != nil && slices.ContainsFunc(members.Brokers, func(m memberlist.Member) bool {
		return m.Name == broker && m.State != memberlist.Removed
	})
}
