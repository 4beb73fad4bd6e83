// Package platforms tests the code for macOS and Windows, on Linux and under Wine.
package platforms
