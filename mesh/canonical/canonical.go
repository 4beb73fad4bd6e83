// Package canonical has the encoder and the decoders for all CBOR that is signed, sent or
// stored. The encoding is the core deterministic one of RFC 8949 section 4.2.1, so that
// equal values have equal bytes. The decoders allocate little, whatever the input.
// This package is part of the agent, and is not designed for use in other programs.
package canonical

import "github.com/fxamacker/cbor/v2"

// Encoder returns the deterministic encoder.
func Encoder() cbor.EncMode {
	mode, err := cbor.CoreDetEncOptions().EncMode()
	if err != nil {
		panic("canonical: CBOR encoder: " + err.Error()) // constant options
	}
	return mode
}

// Limits bound what a decoder accepts.
type Limits struct {
	Levels   int // maximum nesting depth; must be at least 4
	Elements int // maximum number of elements in an array; must be at least 16
	Pairs    int // maximum number of pairs in a map; must be at least 16
}

// Decoder returns a decoder that refuses what a correct peer never sends: duplicate keys,
// indefinite lengths, tags, and more than the limits allow. It panics if a limit is smaller
// than Limits says.
func Decoder(l Limits) cbor.DecMode {
	mode, err := cbor.DecOptions{
		DupMapKey:        cbor.DupMapKeyEnforcedAPF,
		IndefLength:      cbor.IndefLengthForbidden,
		TagsMd:           cbor.TagsForbidden,
		MaxNestedLevels:  l.Levels,
		MaxArrayElements: l.Elements,
		MaxMapPairs:      l.Pairs,
	}.DecMode()
	if err != nil {
		panic("canonical: CBOR decoder: " + err.Error())
	}
	return mode
}
