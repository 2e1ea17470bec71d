package memdisk

import "math"

// Damage changes a file behind the back of all processes, as a bad disk does. The function gets a copy of the
// content, and returns the new one, or nil to remove the file. It must not use the disk.
//
// The page cache is written back first. So the damage is durable, and a later loss of power undoes nothing earlier.
func (d *Disk) Damage(path string, harm func(content []byte) []byte) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	at, err := d.names.existing(path)
	if err != nil {
		return err
	}
	n := at.node()
	whole := make([]byte, n.content.size)
	n.content.read(whole, 0)
	if damaged := harm(whole); damaged == nil {
		link{at, nil}.apply()
		d.unlinked(n)
	} else {
		n.content = content{}
		n.content.write(d.steps, damaged, 0)
		d.account(n)
	}
	d.names.unsynced = nil
	d.names.top.node().walk(func(n *node) { n.content.sync(math.MaxUint64) })
	return nil
}
