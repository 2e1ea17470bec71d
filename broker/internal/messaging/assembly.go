package messaging

// Assembly collects the pieces of a message, for a protocol that needs the whole message before it can publish it.
// The pieces count toward the memory that clients hold with unfinished requests (heldMemory). The protocol calls
// Assemble for each piece, Expect to reserve memory for a large message, and Discard at the end. A message below
// largeContent (64 KiB) needs no reservation.
//
// The zero value is empty. The reader owns the Assembly.
type Assembly struct {
	bytes      []byte
	expected   int  // the size that was passed to Expect, or 0
	isReserved bool // that size fitted into the budget: see holding.awaitContents
}

// Bytes returns the pieces so far, or nil if there are none.
func (a *Assembly) Bytes() []byte { return a.bytes }

// IsExpected reports whether the protocol may read on without reserving more memory. That is so while the pieces exceed
// the reserved size by less than largeContent. The reserved size is 0 until the first call of Expect. If the result is
// false, the protocol should call Expect before it reads on.
func (a *Assembly) IsExpected() bool { return len(a.bytes) < a.expected+largeContent }

// Expect waits until there is room for a message of the given size, and reserves it. The client must then keep
// sending, or the broker closes its connection when memory is short. Expect first frees the assembly's earlier
// reservation, because two clients could otherwise wait for each other's memory.
func (c *Connection) Expect(a *Assembly, size int) {
	c.holding.freeContents(a.expected, a.isReserved)
	a.expected, a.isReserved = size, c.holding.awaitContents(size, &c.cpu, &c.outbox)
}

// Assemble copies the next piece.
func (c *Connection) Assemble(a *Assembly, piece []byte) {
	held, size := cap(a.bytes), len(a.bytes)+len(piece)
	if size > held { // Doubling leaves less garbage than the steps of append.
		room := 2 * size
		// Doubling could take far more memory than was reserved, so stop at the reserved size. But leave largeContent
		// bytes to spare in any case, or each piece beyond that size would cause another copy.
		if a.expected > 0 {
			room = min(room, max(a.expected, size+largeContent))
		}
		a.bytes = append(make([]byte, 0, room), a.bytes...)
	}
	a.bytes = append(a.bytes, piece...)
	if a.expected > 0 { // Show that the client keeps sending, as Expect demands.
		c.holding.countArrived(len(piece))
	}
	c.holding.addPartial(cap(a.bytes) - held)
}

// Discard empties an assembly. It must follow the last Assemble, or the memory counts as held for ever.
func (c *Connection) Discard(a *Assembly) {
	if a.bytes == nil {
		return
	}
	c.holding.removePartial(cap(a.bytes))
	c.holding.freeContents(a.expected, a.isReserved)
	*a = Assembly{}
}
