// Package history stores time series compactly. Values that don't change take no extra memory.
//
// Time is counted in ticks, and each tick has a row of numbers. A Series has two parts. The recent
// part keeps every row. The long part keeps one row per Span.Every ticks, and so reaches further
// back. Rows are delta-encoded in chunks, and the oldest chunk is dropped first:
//
//	chunk  first row: its numbers; later rows: changed | zigzag delta of each changed column
//	       changed 0 | uvarint: number of rows that repeat the previous row
//
// changed is a uvarint with a bit for each column.
package history
