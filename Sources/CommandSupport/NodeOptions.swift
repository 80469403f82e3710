package import ArgumentParser
package import Configuration

/// The options that supply a node's configuration.
package struct NodeOptions: ParsableArguments {
    @Option(
        help: ArgumentHelp("The node's configuration file (.properties).", valueName: "file"),
        completion: .file(extensions: ["properties"]))
    package var config: String?

    @Option(
        name: .customLong("set"), parsing: .singleValue,
        help: ArgumentHelp(
            "Set a config, overriding the file and the environment (repeatable).",
            valueName: "key=value"))
    package var overrides: [String] = []

    package func load(role: NodeConfiguration.Role? = nil) throws(ConfigurationError)
        -> NodeConfiguration
    {
        try NodeConfiguration.load(
            file: config, environment: processEnvironment(), overrides: overrides, role: role)
    }

    /// The options as shell arguments, each preceded by a space, for messages that suggest a command.
    package var shellArguments: String {
        var words = config.map { ["--config", $0] } ?? []
        for setting in overrides { words += ["--set", setting] }
        return words.map { " " + shellQuoted($0) }.joined()
    }

    package init() {}
}

extension NodeConfiguration {
    /// Every directory that the node writes to, without duplicates.
    package var allDirectories: [String] {
        self.logDirectories.contains(self.metadataLogDirectory)
            ? self.logDirectories : self.logDirectories + [self.metadataLogDirectory]
    }
}

/// Quotes `text`, if necessary, so that a shell reads it as one word.
package func shellQuoted(_ text: String) -> String {
    let plain = text.allSatisfy {
        $0.isASCII && ($0.isLetter || $0.isNumber || "-_./:=,@%+".contains($0))
    }
    return plain && !text.isEmpty ? text : "'" + text.replacing("'", with: "'\\''") + "'"
}
