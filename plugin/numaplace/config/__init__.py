"""The daemon's configuration, merged from the file, the environment and the flags into one frozen record.

``load_config`` is the entry point. The records are defined in ``schema``. Flags, environment variables, error
messages and the test that the documentation is complete are all derived from them.
"""

from numaplace.config.load import Loaded, load_config
from numaplace.config.schema import Config, ResourceConfig
from numaplace.config.settings import Setting, setting_names, settings

__all__ = ["Config", "Loaded", "ResourceConfig", "Setting", "load_config", "setting_names", "settings"]
