//! Selects about one in 64 commands of a connection.
//!
//! A sample represents the commands since the previous one. The gaps start small, so that short connections are
//! counted, and then vary, so that they do not fall in step with a client that repeats a sequence of commands.

/// The gaps grow to this length, and then exceed it by 0 to 31.
const GAP_MIN: u8 = 48;

#[derive(Debug, Default)]
pub(super) struct Sampler {
    gap: u8,
    seen: u8,
    /// The state of a linear congruential generator.
    random: u32,
}

impl Sampler {
    /// The number of commands that the next command represents, or 0 if it is not sampled.
    #[inline]
    pub(super) fn next_weight(&mut self) -> u8 {
        self.seen += 1;
        if self.seen < self.gap {
            return 0;
        }
        self.random = self.random.wrapping_mul(69_069).wrapping_add(1);
        self.gap = if self.gap < GAP_MIN { self.gap + 1 } else { GAP_MIN + (self.random >> 27) as u8 };
        std::mem::take(&mut self.seen)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_command_of_a_repeated_sequence_gets_its_share() {
        for length in [1, 2, 3, 4, 5, 8, 16] {
            let (mut sampler, mut counts) = (Sampler::default(), vec![0; length]);
            (0..length * 100_000).for_each(|at| counts[at % length] += u32::from(sampler.next_weight()));
            assert!(counts.iter().all(|count| count.abs_diff(100_000) < 20_000), "{counts:?}");
        }
    }
}
