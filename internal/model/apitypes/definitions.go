package apitypes

// Imported is the result of importing definitions.
type Imported struct {
	// Made is the number of objects that were created or changed. Kept is the number of objects that
	// already existed unchanged.
	Made int `json:"made"`
	Kept int `json:"kept"`
	// Passed holds the objects that were passed over (skipped), each with the reason. An object is skipped
	// if it exists with different settings, or if the broker creates that object on its own.
	Passed []string `json:"passed_over"`
	// Warnings are about objects that were imported, not about skipped ones.
	Warnings []string `json:"warnings"`
	// LeftOut lists the objects and settings that MirrorMQ does not support. It is empty unless the
	// import was asked to skip them.
	LeftOut []LeftOut `json:"left_out,omitempty"`
	Reading
}

// Reading says where an import departs from its file.
type Reading struct {
	// IgnoredSections names the lists of objects that are not read, such as the users in an import into one vhost.
	IgnoredSections []string `json:"ignored_sections,omitempty"`
	// An import into one vhost merges all vhosts of a file that has several, unless it is asked to skip the others.
	MergedVhosts  []string `json:"merged_vhosts,omitempty"`
	SkippedVhosts []string `json:"skipped_vhosts,omitempty"`
}

// LeftOut is an object, or a setting of an object, that an import or a migration does not create.
type LeftOut struct {
	// Kind is "vhost", "user", "permission", "topic permission", "policy", "parameter",
	// "global parameter", "exchange", "queue" or "binding".
	Kind  string `json:"kind"`
	Vhost string `json:"vhost,omitempty"`
	// Name is the object's name. For a permission it is the user, and for a binding the destination.
	Name string `json:"name"`
	// Setting names the settings that are left out. It is empty if the whole object is left out.
	Setting string `json:"setting,omitempty"`
	Reason  string `json:"reason"`
}

// String formats l like this: "exchange 'events' in 'shop': MirrorMQ has no exchanges of type …".
func (l LeftOut) String() string {
	text := l.Kind + " '" + l.Name + "'"
	if l.Setting != "" {
		text = l.Setting + " of " + text
	}
	if l.Vhost != "" {
		text += " in '" + l.Vhost + "'"
	}
	return text + ": " + l.Reason
}
