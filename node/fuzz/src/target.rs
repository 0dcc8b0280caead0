//! A fuzz target: its properties, its inputs to start from, and its memory limit.

/// A parser with the properties that must hold for every input.
#[derive(Debug)]
pub struct Target {
    /// Its name on the command line.
    pub name: &'static str,
    /// Inputs to start from.
    pub seeds: fn() -> Vec<Vec<u8>>,
    /// A JSON array of words of the format.
    pub(crate) dictionary: &'static str,
    /// Asserts the properties, and returns whether the parser accepted the input.
    pub(crate) check: fn(&[u8]) -> bool,
    /// Most bytes allocated at one time, in addition to [`MEMORY_BYTES_PER_BYTE`].
    pub(crate) memory_bytes_max: u64,
}

/// Memory allowed for each byte of input. A parsed JSON object of five bytes takes more than 600.
const MEMORY_BYTES_PER_BYTE: u64 = 512;

impl Target {
    /// Runs one input, and returns whether the parser accepted it.
    ///
    /// # Panics
    /// If a property does not hold, or the input takes too much memory.
    pub fn run(&self, input: &[u8]) -> bool {
        let mut is_accepted = false;
        let used = allocation_counter::measure(|| is_accepted = (self.check)(input)).bytes_max;
        let limit = self.memory_bytes_max + MEMORY_BYTES_PER_BYTE * input.len() as u64;
        assert!(used <= limit, "{} bytes of input took {used} bytes of memory", input.len());
        is_accepted
    }

    /// Words to insert into inputs.
    ///
    /// # Panics
    /// If the dictionary is not an array of strings.
    pub fn words(&self) -> Vec<String> {
        serde_json::from_str(self.dictionary).expect("a dictionary is an array of strings")
    }
}
