package memberlist

import "testing"

func TestARemovedBrokerFreesItsNameButNeverReturns(t *testing.T) {
	before := &Members{
		Version: 1, Cluster: 7, Founders: []string{"a"}, Next: 4, Replicas: 1,
		Brokers: []Member{
			{Number: 1, Name: "a", State: Removed, RaftIDs: []uint64{11}},
			{Number: 3, Name: "a", State: Active, RaftIDs: []uint64{13}},
		},
		Groups: []Placement{{Brokers: []uint64{3}, Founders: []uint64{11}}},
	}
	next := before.NextVersion()
	if !next.Valid() || !next.Follows(before) || next.Named("a").Number != 3 {
		t.Fatalf("want %+v to be a valid successor, in which broker 3 has the name", next)
	}
	next.Brokers[0].State = Active
	if next.Valid() || next.Follows(before) {
		t.Error("the removed broker is active again, want the list refused")
	}
}
