package topology

// VisibleNames returns the names of those queues that clients can see.
func VisibleNames(queues []*Queue) (names []string) {
	for _, q := range queues {
		if !q.IsHidden() {
			names = append(names, q.Name)
		}
	}
	return names
}

// ExclusiveNames returns the names of those queues that only their own connections can read.
func ExclusiveNames(queues ...*Queue) (names []string) {
	for _, q := range queues {
		if q.Exclusive {
			names = append(names, q.Name)
		}
	}
	return names
}
