package entry

import "iter"

// Annotations are the annotations that consumers have added to a message in one queue, with the outcome modified
// of AMQP 1.0. They exist from format level 5 on. Each length is a uvarint, and each value is encoded as in AMQP 1.0:
//
//	{ key length | key | value length | value }…
type Annotations string

// MaxAnnotations bounds the length of Annotations. Every copy of a queue must use the same bound.
const MaxAnnotations = 8 << 10

// AppendAnnotation appends one annotation, unless the result would exceed MaxAnnotations.
func AppendAnnotation(dst, key, value []byte) (out []byte, fits bool) {
	if len(dst)+uvarintLen(len(key))+len(key)+uvarintLen(len(value))+len(value) > MaxAnnotations {
		return dst, false
	}
	return appendBytes(appendBytes(dst, key), value), true
}

// All yields copies of the keys and the values. It stops at malformed bytes.
func (a Annotations) All() iter.Seq2[[]byte, []byte] {
	return func(yield func(key, value []byte) bool) {
		for rest := []byte(a); len(rest) > 0; {
			key, afterKey, _ := cutBytes(rest)
			value, afterValue, ok := cutBytes(afterKey)
			if !ok || !yield(key, value) {
				return
			}
			rest = afterValue
		}
	}
}

// Merge returns the newer annotations, followed by those of a that have other keys. It leaves out the older ones
// that don't fit, and reports whether all did. Each key occurs once in the result.
func (a Annotations) Merge(newer Annotations) (merged Annotations, complete bool) {
	var b []byte
	seen := make(map[string]bool)
	complete = true
	for key, value := range (newer + a).All() {
		if seen[string(key)] {
			continue
		}
		seen[string(key)] = true
		var fits bool
		b, fits = AppendAnnotation(b, key, value)
		complete = complete && fits
	}
	return Annotations(b), complete
}
