package mdns

import (
	"net/netip"
	"slices"
	"strings"

	"golang.org/x/net/dns/dnsmessage"
)

// Service is an instance of a service, such as "_http._tcp", on a TCP port of this host.
type Service struct {
	Type string
	Name string // the instance's display name; unique for its type on the network
	Host string // the host name without ".local"; unique on the network
	Port uint16
	Text []string // "key=value", at most 255 bytes each
	// Address is the address on which the service listens. The service is announced only on the network
	// with that address. The zero value means all networks.
	Address netip.Addr
}

const (
	domain = "local."
	// typesName is the name that a client queries to list all service types (RFC 6763, section 9).
	typesName = "_services._dns-sd._udp." + domain

	lifetime       = 120 // TTL of records that contain the host name, in seconds (RFC 6762, section 10)
	lifetimeOther  = 4500
	lifetimeLegacy = 10 // TTL for plain DNS clients, which miss later announcements (section 6.7)

	// cacheFlush is the bit in a record's class that makes receivers drop their older records of the
	// same name and type (RFC 6762, section 10.2).
	cacheFlush = 1 << 15
	// maxMessage is the largest size of a message, in bytes. With its headers, such a message fits an
	// MTU of 1500.
	maxMessage = 1400
)

// label converts text to a single label of a domain name.
func label(text string) string {
	text = strings.ReplaceAll(text, ".", "-")
	return text[:min(len(text), 63)]
}

func (s Service) typeName() string     { return s.Type + "." + domain }
func (s Service) instanceName() string { return label(s.Name) + "." + s.typeName() }
func (s Service) hostName() string     { return label(s.Host) + "." + domain }

// question is one question of a query.
type question struct {
	name string
	kind dnsmessage.Type
}

func (q question) is(name string, kinds ...dnsmessage.Type) bool {
	return strings.EqualFold(q.name, name) && (q.kind == dnsmessage.TypeALL || slices.Contains(kinds, q.kind))
}

// wants reports whether the question is about the service. known lists the instances that the sender
// already knows. They are omitted only from the response to a question for the instances of a type (RFC
// 6762, section 7.1).
func (q question) wants(s Service, known []string) bool {
	if q.is(s.typeName(), dnsmessage.TypePTR) && !slices.Contains(known, strings.ToLower(s.instanceName())) {
		return true
	}
	return q.is(s.instanceName(), dnsmessage.TypeSRV, dnsmessage.TypeTXT) ||
		q.is(s.hostName(), dnsmessage.TypeA) ||
		q.is(typesName, dnsmessage.TypePTR)
}

// query is a received query.
type query struct {
	id        uint16
	questions []dnsmessage.Question
	known     []string // names of instances that its sender knows already
}

// parse reads a query. ok is false for any other message.
func parse(message []byte) (q query, ok bool) {
	var p dnsmessage.Parser
	header, err := p.Start(message)
	if err != nil || header.Response {
		return q, false
	}
	q.id = header.ID
	if q.questions, err = p.AllQuestions(); err != nil {
		return q, false
	}

	for {
		answer, err := p.AnswerHeader()
		if err != nil {
			return q, true
		}
		if answer.Type != dnsmessage.TypePTR || answer.TTL < lifetimeOther/2 {
			if p.SkipAnswer() != nil {
				return q, true
			}
			continue
		}

		pointer, err := p.PTRResource()
		if err != nil {
			return q, true
		}
		q.known = append(q.known, strings.ToLower(pointer.PTR.String()))
	}
}

// wanted returns the services that q asks for.
func (q query) wanted(all []Service) []Service {
	return slices.DeleteFunc(slices.Clone(all), func(s Service) bool {
		return !slices.ContainsFunc(q.questions, func(one dnsmessage.Question) bool {
			return question{one.Name.String(), one.Type}.wants(s, q.known)
		})
	})
}

// responses returns the messages that respond to q. address is this host's address in the sender's
// network. legacy is true if the sender is a plain DNS client.
func (q query) responses(all []Service, address netip.Addr, legacy bool) [][]byte {
	wanted := q.wanted(all)
	if !legacy {
		return messages(wanted, address, lifetimeOther, query{})
	}
	return messages(wanted, address, lifetimeLegacy, q)
}

// messages returns the messages that announce services. to is the query of a plain DNS client, or else
// the zero value. maxTTL caps the lifetimes of the records; 0 announces that the services are gone.
func messages(all []Service, address netip.Addr, maxTTL uint32, to query) (out [][]byte) {
	for len(all) > 0 {
		n := len(all)
		message := pack(all, address, maxTTL, to)
		for ; n > 1 && len(message) > maxMessage; message = pack(all[:n], address, maxTTL, to) {
			n--
		}
		if message != nil { // it is nil for an invalid name, or a service on a different network
			out = append(out, message)
		}
		all = all[n:]
	}
	return out
}

func pack(all []Service, address netip.Addr, maxTTL uint32, to query) []byte {
	m := dnsmessage.Message{Header: dnsmessage.Header{ID: to.id, Response: true, Authoritative: true}, Questions: to.questions}
	class := dnsmessage.ClassINET
	if to.questions == nil {
		class |= cacheFlush
	}
	add := func(name string, class dnsmessage.Class, ttl uint32, body dnsmessage.ResourceBody) {
		n, err := dnsmessage.NewName(name)
		if err == nil {
			m.Answers = append(m.Answers, dnsmessage.Resource{Header: dnsmessage.ResourceHeader{Name: n, Class: class, TTL: min(ttl, maxTTL)}, Body: body})
		}
	}

	hosts := map[string]bool{}
	for _, s := range all {
		instance, err := dnsmessage.NewName(s.instanceName())
		host, hostErr := dnsmessage.NewName(s.hostName())
		kind, kindErr := dnsmessage.NewName(s.typeName())
		hasInvalidName := err != nil || hostErr != nil || kindErr != nil
		isOnOtherNetwork := s.Address.IsValid() && s.Address != address
		if hasInvalidName || isOnOtherNetwork {
			continue
		}

		add(s.typeName(), dnsmessage.ClassINET, lifetimeOther, &dnsmessage.PTRResource{PTR: instance})
		add(s.instanceName(), class, lifetime, &dnsmessage.SRVResource{Port: s.Port, Target: host})
		add(s.instanceName(), class, lifetimeOther, &dnsmessage.TXTResource{TXT: s.Text})
		if maxTTL > 0 { // do not revoke the type: it may have other instances
			add(typesName, dnsmessage.ClassINET, lifetimeOther, &dnsmessage.PTRResource{PTR: kind})
		}
		if !hosts[s.hostName()] && address.Is4() {
			hosts[s.hostName()] = true
			add(s.hostName(), class, lifetime, &dnsmessage.AResource{A: address.As4()})
		}
	}

	message, err := m.Pack()
	if err != nil || len(m.Answers) == 0 {
		return nil
	}
	return message
}
