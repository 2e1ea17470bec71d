package httpapi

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
}
