// Package history stores time series compactly. Values that don't change take no extra memory.
//
// Time is counted in ticks, and each tick has a row of numbers. A Series has two parts. The
// short-term part keeps every row. The long-term part keeps one row per Span.Every ticks, and so
// reaches further back. Rows are delta-encoded in chunks, and the oldest chunk is dropped first:
//
//	chunk        first row | later rows…
//	first row    its numbers
//	later row    mask | zigzag delta of each changed column
//	             or: mask 0 | uvarint: number of rows that repeat the previous row
//
// The mask is a uvarint with one bit for each column. The bit is set if the column has changed.
package history
