"""Runs ESPHome's command line without a network.

ESPHome would download noise-c and libsodium. noise/protocol.h and the libsodium of this Python installation replace them.
"""

import os
import sys
from pathlib import Path

import esphome.codegen
from esphome.__main__ import main


def link_libsodium(*_: object) -> None:
    for flag in (f"-L{sys.prefix}/lib", f"-Wl,-rpath,{sys.prefix}/lib", "-lsodium"):
        esphome.codegen.add_build_flag(flag)


os.environ["CPLUS_INCLUDE_PATH"] = f"{Path(__file__).parent}:{sys.prefix}/include"
esphome.codegen.add_library = link_libsodium
sys.exit(main())
