// Package artifacts builds the packages, images and archives of a release from this tree, once per test run.
package artifacts
