package httpapi

// Imported is the result of importing definitions.
type Imported struct {
	// Made counts the objects created or changed. Kept counts the objects that already existed
	// unchanged.
	Made int `json:"made"`
	Kept int `json:"kept"`
	// Passed lists the skipped objects, each with the reason. An object is skipped if it exists with
	// different settings, or if the broker creates that object on its own.
	Passed []string `json:"passed_over"`
	// Warnings are about objects that were imported, not about skipped ones.
	Warnings []string `json:"warnings"`
}
