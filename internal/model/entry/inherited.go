package entry

import "bytes"

// inheritedMark is like bccMark, for a Content that is inherited.
const inheritedMark = "\x00\x07"

func withInherited(field []byte, isInherited bool) []byte {
	if !isInherited {
		return field
	}
	return append([]byte(inheritedMark), field...)
}

// cutInherited is the reverse of withInherited.
func cutInherited(field []byte) (rest []byte, isInherited bool) {
	return bytes.CutPrefix(field, []byte(inheritedMark))
}
