// Package arch checks rules that the compiler cannot: the direction of imports, the size of files
// and functions, the use of the clock, and that the manual matches the program. It contains only tests.
package arch
