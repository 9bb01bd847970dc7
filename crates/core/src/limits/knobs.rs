//! Limits that the simulator can make tiny, like the knobs of FoundationDB. A run with a few dozen keys then fills the pages, lists and
//! queues that a server fills with millions.
//!
//! Without the feature `bugs` a knob is a constant. With it, a knob has its real value until a thread calls `choose_with`.

/// A limit that the simulator varies. [`knob!`](crate::knob!) makes one.
#[derive(Clone, Copy, Debug)]
pub struct Knob<T = usize> {
    /// The value on a server. For decoders, constant expressions and tests; other code calls [`Knob::get`].
    pub real: T,
    #[cfg(feature = "bugs")]
    spec: &'static KnobSpec,
}

/// What the simulator knows of a knob.
#[derive(Debug)]
pub struct KnobSpec {
    /// The path of the constant.
    pub name: &'static str,
    /// The values from which a seed chooses.
    pub tiny: core::ops::RangeInclusive<u64>,
}

/// Makes a [`Knob`] from the name of its constant, its real value and its tiny values.
#[macro_export]
macro_rules! knob {
    ($name:ident, $real:expr, $tiny:expr) => {
        $crate::Knob::new(
            $real,
            &$crate::KnobSpec { name: concat!(module_path!(), "::", stringify!($name)), tiny: $tiny },
        )
    };
}

impl<T: Copy + TryFrom<u64>> Knob<T> {
    #[doc(hidden)]
    pub const fn new(real: T, spec: &'static KnobSpec) -> Knob<T> {
        assert!(*spec.tiny.start() <= *spec.tiny.end(), "a knob has a tiny value");
        Knob {
            real,
            #[cfg(feature = "bugs")]
            spec,
        }
    }

    /// The limit that is in force. It does not change during a simulated run.
    #[inline(always)]
    pub fn get(self) -> T {
        #[cfg(feature = "bugs")]
        if let Some(tiny) = self.spec.chosen() {
            return T::try_from(tiny).ok().expect("a tiny value fits the type of its knob");
        }
        self.real
    }
}

#[cfg(feature = "bugs")]
type Chooser = fn(&'static KnobSpec) -> Option<u64>;

#[cfg(feature = "bugs")]
std::thread_local! {
    static CHOOSER: core::cell::Cell<Option<Chooser>> = const { core::cell::Cell::new(None) };
}

#[cfg(feature = "bugs")]
impl KnobSpec {
    /// Lets a function choose the value of each knob that this thread reads. It returns `None` for the real value.
    pub fn choose_with(chooser: Option<Chooser>) {
        CHOOSER.set(chooser);
    }

    fn chosen(&'static self) -> Option<u64> {
        CHOOSER.get()?(self)
    }
}
