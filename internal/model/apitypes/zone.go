package apitypes

// ZoneRisk names the groups that would have no majority without one zone. A zone is a failure domain of brokers,
// such as a data centre. Group 0 is the topology.
type ZoneRisk struct {
	Zone   string   `json:"zone"`
	Groups []uint32 `json:"groups"`
}

// ZoneAdvice tells the operator what to do about a ZoneRisk.
const ZoneAdvice = "Use at least three zones and three replicas, with fewer than half of the brokers in each zone. " +
	"Replicas then move by themselves, unless their group is fixed."
