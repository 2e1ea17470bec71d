// Package recovery lets a queue group go on after it has lost its majority for good, while the cluster runs. It needs a
// majority of the topology. Without one, package survivor begins a new cluster instead.
//
//  1. The broker that an operator asks gets a report on the replicas of each running broker (survey.go).
//  2. It finds the groups whose running voters are no majority, and the most complete replica of each (plan.go).
//  3. One change of the member list records those survivors, gives up the data of the missing brokers, and places their
//     replicas on running ones (service.go).
//     The list's version decides between two operators. All later steps follow from the list, also after a crash.
//  4. Each survivor makes its replica the group's only voter (takeovers.go).
//  5. The survivor adds the other replicas. It delivers meanwhile, but publishes wait for their ack quorum.
//  6. A broker that was given up is let in once it is empty.
//
// # Why can't an old replica serve?
//
// By default, each missing broker must have come back without its data. Its old process and its old votes are gone then.
// With force, a missing broker may only be down, paused or partitioned:
//
//   - Each broker that knows of the recovery refuses the old data directory, and tells it to stop: see package peers.
//   - A broker that starts, or notices a pause, must learn of the recovery before it leads (doubt.go).
//   - The new terms are far above the old ones, so a gateway that has heard of both leaders follows the new one.
//
// A majority of old replicas that runs on behind a partition can't be told anything, and neither can one whose clocks
// were paused with it. It serves its own clients until it sends them away, or reaches another broker. No epoch can stop
// it, unless each confirm asks the topology's majority. That is why force is the operator's word that those brokers are
// switched off. If they were not, package survivor can still get their messages from their directories.
package recovery
