// Package damage makes damage to the log cost only the messages that it has hit, and nothing if it can be repaired.
//
// The log reports each damaged entry that a read meets (Suspects). The Mender then takes these steps, in the background
// and for each reader that needs the entry:
//
//  1. It asks the group's other replicas for the entry, and stores the first good copy.
//  2. If none sends one, it lets the log correct the entry, with its parity, its second checksum, or the sound
//     parts of the other replicas' damaged copies.
//  3. While a replica has not answered, it tries again. That replica may have the only good copy.
//  4. Otherwise the messages are lost that no copy has sound, or all if no copy has a parity. The Mender copies the
//     entry's bytes to the log's directory "damaged". The group's leader names the queues of those messages in a note
//     beside them (Notes), and commits the op queue.Discard.
//  5. A checkpoint lets the log drop the entry, or keep a thin one with the sound messages. A mirror that still lacks the
//     entry gets the checkpoint instead.
//
// A replica that is asked in step 1 finds its own damage that way. So the leader learns of each lost entry.
//
// Steps 4 and 5 need an entry that was applied. A group's only replica can lose one that its start has yet to replay.
// Salvage then replays its sound ops and the later entries without raft, and writes a checkpoint. A replica with mirrors
// hides such an entry from raft instead, until it has another broker's copy or a leader's checkpoint (hidden.go).
// DefinitionsSalvage is the Salvage of a single broker's topology.
//
// Package streamfiles mends the files of streams.
package damage
