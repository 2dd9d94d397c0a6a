"""The daemon's configuration, merged from the file, the environment and the flags into one frozen record.

``load_config`` is the entry point. The module ``schema`` defines the record and its nested records. Flags,
environment variables and error messages are derived from those definitions. A test also uses them to check
that every setting is documented.
"""

from numaplace.config.load import Loaded, load_config
from numaplace.config.schema import Config, ResourceConfig
from numaplace.config.settings import Setting, setting_names, settings

__all__ = ["Config", "Loaded", "ResourceConfig", "Setting", "load_config", "setting_names", "settings"]
