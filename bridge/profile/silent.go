package profile

// MayReplugUnasked reports whether Rule.WhenSilent may act on a device of this kind. A board may be
// silent by design or in its bootloader, and a printer would lose its job.
func MayReplugUnasked(kind string) bool { return kind != "board" && kind != "printer" }
