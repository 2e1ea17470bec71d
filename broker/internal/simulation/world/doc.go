// Package world runs several processes in virtual time, and connects them with sockets in memory.
//
// Each [Process] lives in a testing/synctest bubble of its own, so it has its own clock. The world
// gives the processes turns. In its turn, a process gets what has arrived for it, and its clock
// advances by one step. Between its turns, its clock stands. So a pause is simply the absence of
// turns, and the code in the process needs no clock but package time.
//
// Bubbles demand three things of the code in them:
//
//   - A channel or timer belongs to the bubble that made it. Processes reach each other only through
//     a [Lane], which runs functions in the receiver's bubble.
//   - A goroutine that waits for a sync.Mutex stops its bubble's clock. If the mutex's holder waits for
//     time, the run hangs. The world then panics, and the stacks show both goroutines.
//   - Every goroutine of a process ends after the process. Otherwise package synctest panics.
//
// Goroutines of one bubble run in the order that Go's scheduler chooses, so a seed repeats only roughly.
package world
