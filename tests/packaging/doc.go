// Package packaging tests the packages, images and archives of a release, and their installation.
package packaging
