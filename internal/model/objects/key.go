package objects

// Key identifies an object among the objects of its type. A restore or an import uses keys to compare its
// objects with the existing ones.
type Key struct {
	Vhost, Name string
	Owner       string // a permission's user, or a parameter's component
	Operator    bool   // set for an operator policy
}

// Keyed is an object with a Key. A put op replaces any existing object that has the same key.
type Keyed interface{ Key() Key }

// ByKey indexes objects by their keys.
func ByKey[T Keyed](list []T) map[Key]T {
	index := make(map[Key]T, len(list))
	for _, one := range list {
		index[one.Key()] = one
	}
	return index
}
