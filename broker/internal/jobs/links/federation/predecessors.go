package federation

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// A cluster gets a new id when it is recovered, promoted or restored. Its upstream queues then belong to the former id,
// its predecessor. A recovery and a promotion keep the topology, and with it the record of the former ids. A backup
// lacks that record, because its copy may run beside the original. There, an operator must name the predecessor.

const (
	// idsRecord lists the ids under which links have run. Its JSON is a stored format.
	idsRecord = "mirrormq-cluster-ids"
	// replacesParameter is the global parameter in which an operator names a predecessor's id.
	replacesParameter = "federation-replaces"
)

func formatID(cluster uint64) string { return fmt.Sprintf("%016x", cluster) }

func recordedIDs(s *topology.State) (record parameters.Parameter, ids []string) {
	record = s.Parameters().Record("", idsRecord)
	_ = json.Unmarshal([]byte(record.Value), &ids) // The text is empty until the first link runs.
	return record, ids
}

// recordID stores this cluster's id for its successors, unless it is stored already.
func (l *federationLink) recordID(ctx context.Context, a *link.Attempt) error {
	var record parameters.Parameter
	var ids []string
	a.Config.Metadata.View(func(s *topology.State) { record, ids = recordedIDs(s) })
	if slices.Contains(ids, l.here.ClusterID) {
		return nil
	}
	text, _ := json.Marshal(append(ids, l.here.ClusterID)) // Strings can't fail.
	record.Value = string(text)
	ctx, cancel := context.WithTimeout(ctx, link.RequestTimeout)
	defer cancel()
	_, err := a.Config.Metadata.Change(ctx, topology.AppendPutParameter(nil, record))
	return err
}

// predecessors returns the ids of the clusters that this one replaces.
func (l *federationLink) predecessors(a *link.Attempt) (ids []string) {
	a.Config.Metadata.View(func(s *topology.State) {
		_, ids = recordedIDs(s)
		// The standby may have missed the record, or an earlier release may have run the links.
		for t := s.Members().Takeover; t != nil; t = t.Earlier {
			ids = append(ids, formatID(t.From))
		}
		var named string
		if json.Unmarshal([]byte(s.Parameters().Global(replacesParameter)), &named) == nil && named != "" {
			ids = append(ids, named)
		}
	})
	return slices.DeleteFunc(ids, func(id string) bool { return id == l.here.ClusterID })
}
