package entry

// sectionsMark is like bccMark, for a Content that has Sections.
const sectionsMark = "\x00\x03"

// withSections encodes properties and Content.Sections. Call it before WithBCC. If there are no sections,
// it returns the properties unchanged.
func withSections(properties, sections []byte) []byte {
	if len(sections) == 0 {
		return properties
	}
	return AppendWithSections(nil, properties, sections)
}

// AppendWithSections is like withSections. REQUIRES: there are sections.
func AppendWithSections(dst, properties, sections []byte) []byte {
	return append(appendBytes(append(dst, sectionsMark...), sections), properties...)
}

// cutSections is the reverse of withSections. Its results are nil if the argument is malformed.
func cutSections(field []byte) (properties, sections []byte) {
	if len(field) < len(sectionsMark) || string(field[:len(sectionsMark)]) != sectionsMark {
		return field, nil
	}
	sections, properties, _ = cutBytes(field[len(sectionsMark):])
	return properties, sections
}

// Visible returns the properties in a content's properties field, without their hidden parts.
func Visible(field []byte) []byte {
	field, _ = cutInherited(field)
	field, _ = CutBCC(field)
	properties, _ := cutSections(field)
	return properties
}
