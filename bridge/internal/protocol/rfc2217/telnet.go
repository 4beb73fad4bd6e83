package rfc2217

// Telnet commands (RFC 854). More bytes follow sb, will, wont, do and dont.
const (
	se   = 240
	nop  = 241
	dm   = 242
	brk  = 243
	ayt  = 246
	sb   = 250
	will = 251
	wont = 252
	do   = 253
	dont = 254
	iac  = 255
)

// Telnet options: RFC 856, 857, 858, 2217.
const (
	optionBinary  = 0
	optionEcho    = 1
	optionSGA     = 3
	optionComPort = 44
)

// agreement is the negotiation state of an option for one side, as in RFC 1143. The RFC's request queue
// is not needed, because this package never changes which options it wants.
type agreement uint8

const (
	refused agreement = iota // off, and we refuse it if the peer asks
	off                      // off, but we agree if the peer asks
	asked                    // we have asked for it, and the peer has not responded yet
	on
)

// option is the state of a Telnet option. us is the state for this side, and them is the state for the
// peer.
type option struct {
	code     byte
	us, them agreement
}

// options holds the state of the four options that this package supports.
type options [4]option

// Indexes into options.
const (
	ofBinary = iota
	ofEcho
	ofSGA
	ofComPort
)

// opening is the negotiation that the server sends first. It omits WILL COM-PORT, because it is the
// client that sends the commands (RFC 2217 section 2).
var opening = []byte{
	iac, will, optionSGA, iac, do, optionSGA, iac, will, optionEcho,
	iac, do, optionBinary, iac, will, optionBinary, iac, do, optionComPort,
}

// openingOptions returns the server's option states after it has sent opening.
func openingOptions() options {
	return options{
		ofBinary:  {optionBinary, asked, asked},
		ofEcho:    {optionEcho, asked, refused},
		ofSGA:     {optionSGA, asked, asked},
		ofComPort: {optionComPort, off, asked},
	}
}

// negotiate handles "IAC verb code". It returns the verb to respond with, or 0 if no response is needed.
func (o *options) negotiate(verb, code byte) byte {
	var us, them *agreement
	for i := range o {
		if o[i].code == code {
			us, them = &o[i].us, &o[i].them
		}
	}
	unknown := refused
	if us == nil {
		us, them = &unknown, &unknown
	}

	switch verb {
	case will:
		return them.enable(do, dont)
	case wont:
		return them.disable(dont)
	case do:
		return us.enable(will, wont)
	default:
		return us.disable(wont)
	}
}

// enable handles a peer that requests the option or agrees to it. It returns the response: yes, no, or 0
// for none.
func (a *agreement) enable(yes, no byte) byte {
	switch *a {
	case refused:
		return no
	case off:
		*a = on
		return yes
	case asked:
		*a = on
	}
	return 0
}

// disable handles a peer that turns the option off or refuses it. It returns the response: no, or 0 for
// none.
func (a *agreement) disable(no byte) byte {
	switch *a {
	case asked:
		*a = off
	case on:
		*a = off
		return no
	}
	return 0
}
