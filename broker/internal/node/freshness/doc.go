// Package freshness proves that this broker's topology has every change that was answered to a client. A proof costs
// one round trip, and a publish need not wait for it before it is routed. No clock decides whether a proof holds.
//
// # The protocol
//
//  1. A broker asks the topology's log for an admission.
//  2. A change is answered only once each admitted broker has applied it, or a later entry has skipped that broker. A skip
//     ends the admission. See metadata.Store.Change.
//  3. So a broker has all answered changes while its admission lasts. But it may have missed its own skip.
//  4. It therefore asks the topology's voters for the last entry that they have stored about admissions or members. A voter
//     vouches if this broker has applied that entry. If a majority vouches, no skip was committed before the question.
//
// In every other case a refresh through the topology's leader completes the proof. The topology is then current too, but a
// route from before the proof may have been outdated: see Proof.Kept.
//
// An admission counts only in the process that has asked for it, because a restart may begin below an announced index.
package freshness
