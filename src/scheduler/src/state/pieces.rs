//! Writes and reads the state in pieces, so that its encoded jobs are never in memory together.

use std::io::{self, Read};

use crate::codec::value::pieces::{PieceReader, Put, write_with_list};
use crate::state::State;
use crate::state::image::{Head, Image, ReadJobs};

impl State {
    /// Passes the encoded state to `put`, in pieces.
    #[doc(hidden)]
    pub fn write_pieces(&self, put: Put<'_>) -> io::Result<()> {
        let image = Image::without_jobs(self);
        write_with_list(&image, &image.head(), || self.jobs(), put)
    }

    /// Reads an encoded state to the end of `source`.
    #[doc(hidden)]
    pub fn read_pieces(source: &mut dyn Read) -> io::Result<Self> {
        let mut jobs = ReadJobs::default();
        let image = PieceReader::new(source).read_with_list::<_, Head, _>(|job| jobs.push(job))?;
        Ok(jobs.into_state(image))
    }
}
