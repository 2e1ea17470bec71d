// Package room makes the broker's own publishers obey the alarms for memory and disk.
//
// An alarm stops clients by not reading their sockets. Dead letters, wills, relocations, moves and restores have no
// socket, and one backlog can multiply through them until the kernel kills the broker. So they ask the broker's Gate
// before they store a message. Until the gate agrees, the message stays where it is.
//
// Work that an operator or a client has asked for can fail, and be repeated later. It calls Gate.Await, which waits
// for the end of all alarms.
//
// Other work can't wait for that end, because its own messages may have caused the alarm. For example, a queue in
// memory holds dead messages, and the consumers of its dead-letter queue are idle. Such work calls Gate.Admit for each
// message, which decides in these steps:
//
//  1. The message passes if it takes no more room than it frees at each broker with an alarm (message.go).
//  2. Otherwise it passes while its source has less than a small allowance in its targets (flow.go). The gate
//     counts the targets' messages ten times a second, and returns the allowance as they lose messages. So the
//     targets don't grow, their consumers stay busy, and the source shrinks until the alarm ends.
//  3. No message passes to a disk that is nearly full. A consumed message frees its disk space only later.
package room
