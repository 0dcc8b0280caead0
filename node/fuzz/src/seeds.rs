//! Reads seed inputs from text files.

/// The lines that are neither empty nor comments.
pub(crate) fn lines(text: &str) -> Vec<Vec<u8>> {
    let lines = text.lines().filter(|line| !line.is_empty() && !line.starts_with("# "));
    lines.map(Into::into).collect()
}

/// The values in a file of golden bytes, where each line ends with one in hex.
pub(crate) fn golden(text: &str) -> Vec<Vec<u8>> {
    let decode = |hex: &str| {
        let bytes = (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16));
        bytes.collect::<Result<_, _>>().expect("golden bytes are in hex")
    };
    let lines = text.lines().filter(|line| !line.starts_with('#'));
    lines.filter_map(|line| line.split_whitespace().last()).map(decode).collect()
}
