package httpapi

// Imported is the result of importing definitions.
type Imported struct {
	// Made counts the objects created or changed. Kept counts the objects that already existed
	// unchanged.
	Made int `json:"made"`
	Kept int `json:"kept"`
	// Passed lists the skipped objects, each with its reason. An object is skipped if it exists with
	// other settings, or if the broker creates it itself.
	Passed []string `json:"passed_over"`
	// Warnings concern objects that were imported.
	Warnings []string `json:"warnings"`
}
