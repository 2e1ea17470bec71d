package httpapi

// Imported is the result of importing definitions.
type Imported struct {
	// Made counts the objects created or changed. Kept counts the objects that already existed
	// unchanged.
	Made int `json:"made"`
	Kept int `json:"kept"`
	// Passed lists the skipped objects with the reason: they exist with other settings, or the broker
	// creates them itself.
	Passed []string `json:"passed_over"`
	// Warnings concern objects that were imported.
	Warnings []string `json:"warnings"`
}
