//! A collection of values whose keys are never reused: a key is an index with a generation.
//!
//! The key of a removed value finds nothing, even if another value has taken its index.

use std::marker::PhantomData;

#[derive(Debug)]
struct ArenaPlace<T> {
    generation: u32,
    value: Option<T>,
}

/// Values of type `T` under keys of type `K`. A key has the generation in its upper half and the index in its lower half.
#[derive(Debug)]
pub(crate) struct Arena<K, T> {
    places: Vec<ArenaPlace<T>>,
    free: Vec<u32>,
    key: PhantomData<K>,
}

fn split(key: impl Into<u64>) -> (usize, u32) {
    let key = key.into();
    ((key & 0xffff_ffff) as usize, (key >> 32) as u32)
}

impl<K: From<u64> + Into<u64>, T> Arena<K, T> {
    pub(crate) fn new() -> Arena<K, T> {
        Arena { places: Vec::new(), free: Vec::new(), key: PhantomData }
    }

    /// The number of values.
    pub(crate) fn len(&self) -> usize {
        self.places.len() - self.free.len()
    }

    pub(crate) fn insert(&mut self, value: T) -> K {
        let index = match self.free.pop() {
            Some(index) => index,
            None => {
                self.places.push(ArenaPlace { generation: 0, value: None });
                u32::try_from(self.places.len() - 1)
                    .expect("operations and connections are capped far below 2^32")
            }
        };
        let place = &mut self.places[index as usize];
        place.value = Some(value);
        K::from(u64::from(place.generation) << 32 | u64::from(index))
    }

    pub(crate) fn get(&self, key: K) -> Option<&T> {
        let (index, generation) = split(key);
        let place = self.places.get(index)?;
        if place.generation == generation { place.value.as_ref() } else { None }
    }

    pub(crate) fn get_mut(&mut self, key: K) -> Option<&mut T> {
        let (index, generation) = split(key);
        let place = self.places.get_mut(index)?;
        if place.generation == generation { place.value.as_mut() } else { None }
    }

    pub(crate) fn remove(&mut self, key: K) -> Option<T> {
        let (index, generation) = split(key);
        let place = self.places.get_mut(index).filter(|place| place.generation == generation)?;
        let value = place.value.take()?;
        place.generation = place.generation.wrapping_add(1);
        self.free.push(index as u32);
        Some(value)
    }

    /// All keys, in no particular order.
    pub(crate) fn keys(&self) -> Vec<K> {
        let occupied = self.places.iter().enumerate().filter(|(_, place)| place.value.is_some());
        occupied.map(|(index, place)| K::from(u64::from(place.generation) << 32 | index as u64)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::Arena;

    #[test]
    fn a_stale_key_does_not_find_the_value_that_reuses_its_place() {
        let mut arena = Arena::<u64, _>::new();
        let first = arena.insert("first");
        assert_eq!(arena.remove(first), Some("first"));
        let second = arena.insert("second");
        assert_ne!(first, second);
        assert_eq!(arena.get(first), None);
        assert_eq!(arena.remove(first), None);
        assert_eq!(arena.get(second), Some(&"second"));
        assert_eq!((arena.len(), arena.keys()), (1, vec![second]));
    }
}
